// What a change will do and has done, as the node states it. Texts hide their secrets, so their difference cannot tell.
import type { ConfigNodes, NodeRevision } from "../../api/documents";
import { showDialog, showToast } from "../../components/dialog";
import { Empty, Notice } from "../../components/layout";
import { formatBytes, formatNumber, printable } from "../../format";
import { t } from "../../texts";
import { Difference } from "./difference";

export const listOf = (names: string[]) => printable(names.join(", "));

/** `changed`: the names of the settings that differ. */
export function ChangePreview({ before, after, changed }: { before: string; after: string; changed: string[] }) {
  if (changed.length === 0) return <Empty text={t.noDifference} />;
  return (
    <>
      <p class="cause">{t.settingsChange(listOf(changed))}</p>
      {before === after ? <p>{t.onlySecrets}</p> : <Difference before={before} after={after} />}
    </>
  );
}

/** Returns a sentence for each queue that has no reader, or would have none after a revert. */
export function strandedTexts(nodes: NodeRevision[], kind: "stranded" | "stranded_by_revert"): string[] {
  return nodes.flatMap((row) =>
    row[kind].map(({ route, target, events, bytes }) => {
      const amount = events > 0 ? t.eventCount(formatNumber(events)) : formatBytes(bytes);
      const queue = [route, target].filter(Boolean).join(" → ");
      return printable((kind === "stranded" ? t.stranded : t.strandedByRevert)(amount, queue, row.node));
    }),
  );
}

export const Warnings = ({ texts }: { texts: string[] }) => (
  <>
    {texts.map((text) => (
      <Notice tone="warn">{text}</Notice>
    ))}
  </>
);

/** Says `success` only if it is the whole truth. */
export function reportOutcome({ state, kept, nodes }: ConfigNodes, success: string) {
  const others = nodes.filter((row) => row.state !== "current").map(({ node }) => node);
  const texts = [
    ...(state === "replaced" ? [t.fileStays] : others.length > 0 ? [t.notOnAllNodes(listOf(others))] : []),
    ...(kept.length > 0 ? [t.credentialsKept(listOf(kept))] : []),
    ...strandedTexts(nodes, "stranded"),
  ];
  const title = state === "unchanged" ? t.nothingChanged : success;
  if (texts.length === 0) showToast(title);
  else showDialog(state === "unchanged" ? title : t.outcome, <Warnings texts={texts} />);
}
