import { printable, withLocalTimes } from "../format";

/**
 * A text that a node has written for people, such as a cause or a remedy. The node writes for terminals, with commands
 * in backticks and times in UTC. Do not use this for names, which must stay as they are.
 */
export function Prose({ text }: { text: string }) {
  const parts = printable(text).split(/`([^`]+)`/);
  return <>{parts.map((part, index) => (index % 2 ? <code>{part}</code> : withLocalTimes(part)))}</>;
}
