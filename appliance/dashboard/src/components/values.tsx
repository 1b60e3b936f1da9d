import type { ComponentChildren } from "preact";
import { NONE, printable } from "../format";

export type Tone = "good" | "warn" | "bad" | "neutral";

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** A name that a client or another node has chosen. It may have any length and any characters. */
export function Name({ text }: { text?: string | null }) {
  const shown = text ? printable(text) : NONE;
  return (
    <bdi class="name" title={shown}>
      {shown}
    </bdi>
  );
}

/** One labelled value of a `<dl>`. */
export function Fact({ label, note, children }: { label: string; note?: string; children: ComponentChildren }) {
  return (
    <div>
      <dt>{label}</dt>
      <dd>
        {children}
        {note && <small>{note}</small>}
      </dd>
    </div>
  );
}

/** A bar for a share from 0 to 1. It illustrates a number beside it, so screen readers skip it. */
export function Bar({ share, tone }: { share: number; tone?: Tone }) {
  return (
    <span class={`bar ${tone ?? ""}`} aria-hidden="true">
      <span style={{ width: `${100 * Math.min(share || 0, 1)}%` }} />
    </span>
  );
}
