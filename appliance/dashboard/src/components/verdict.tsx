// Shows the node's answer to "did everything arrive?". No page derives that answer from numbers.
import type { OriginVerdict } from "../api/documents";
import { formatNumber, NONE, withLocalTimes } from "../format";
import { t } from "../texts";
import type { Column } from "./table";
import { Badge, type Tone } from "./values";

export interface Verdict {
  state: string;
  intact: boolean;
}

interface Look {
  tone: Tone;
  title: string;
}

const UNKNOWN: Look = { tone: "warn", title: t.unknown };

/** The verdicts that need an operator. */
export const DOUBTS: Record<string, Look> = {
  missing: { tone: "bad", title: t.eventsMissing },
  unknown: UNKNOWN,
  stale: { tone: "warn", title: t.stale },
};

/** Only a complete verdict without an earlier gap is green. A verdict of a newer node is unknown. */
function lookOf({ state, intact }: Verdict): Look {
  if (state === "on_the_way") return { tone: "neutral", title: t.eventsOnTheWay };
  if (state !== "complete") return DOUBTS[state] ?? UNKNOWN;
  return intact ? { tone: "good", title: t.eventsComplete } : { tone: "neutral", title: t.withGaps };
}

export function VerdictBadge(verdict: Verdict) {
  const { tone, title } = lookOf(verdict);
  return <Badge tone={tone}>{title}</Badge>;
}

type Flows = Omit<OriginVerdict, "reason">;

export const VERDICT_COLUMN: Column<Flows> = {
  title: t.state,
  cell: (row) => (
    <>
      <VerdictBadge {...row} />
      {row.complete_until && <small class="unbroken">{t.upTo(withLocalTimes(row.complete_until))}</small>}
    </>
  ),
};

/** The origin may have further events if it is silent, so the numbers are then only those of its last report. */
export const ON_THE_WAY_COLUMN: Column<Flows> = {
  title: t.eventsOnTheWay,
  kind: "number",
  cell({ state, on_the_way, unread_bytes }) {
    if (state === "stale") return on_the_way > 0 ? `≥ ${formatNumber(on_the_way)}` : NONE;
    return (unread_bytes > 0 ? "≈ " : "") + formatNumber(on_the_way);
  },
};

export const MISSING_COLUMN: Column<Flows> = {
  title: t.eventsMissing,
  kind: "number",
  cell: ({ state, missing, lost }) => (
    <>
      {missing === 0 && state in DOUBTS ? NONE : formatNumber(missing)}
      {lost > 0 && <small class="unbroken">{t.lostEarlier(formatNumber(lost))}</small>}
    </>
  ),
};
