// Conditions that need an operator although each link may be keeping up.
import type { NodeSummary, Rollout } from "../../api/documents";
import { totalOf } from "../../api/overview";
import { Notice } from "../../components/layout";
import { Prose } from "../../components/prose";
import { formatNumber, printable } from "../../format";
import { linkTo } from "../../state/address";
import { t } from "../../texts";

const SHOWN_MAX = 3;

const UNFINISHED = [
  { state: "stopped", tone: "bad", title: t.rolloutStopped },
  { state: "paused", tone: "warn", title: t.rolloutPaused },
  { state: "running", tone: "neutral", title: t.rolloutRunning },
] as const;

export function UnfinishedRollouts({ rollouts }: { rollouts: Rollout[] }) {
  const all = UNFINISHED.flatMap((kind) =>
    rollouts.filter(({ state }) => state === kind.state).map((rollout) => ({ ...rollout, ...kind })),
  );
  return (
    <>
      {all.slice(0, SHOWN_MAX).map(({ group, tone, title, reason, done, gateways }) => (
        <Notice key={group} tone={tone} lasting>
          <a href={linkTo("fleet", { tab: "rollouts", group })}>{title(printable(group))}</a>{" "}
          {t.doneOf(formatNumber(done), formatNumber(gateways))} <Prose text={reason} />
        </Notice>
      ))}
      {all.length > SHOWN_MAX && (
        <a href={linkTo("fleet", { tab: "rollouts" })}>{t.moreGroups(formatNumber(all.length - SHOWN_MAX))}</a>
      )}
    </>
  );
}

/** On a phone, the menu hides its count of alarms. */
export function ActiveAlarms({ nodes }: { nodes: NodeSummary[] }) {
  const alarms = nodes.flatMap((node) => (node.state === "away" ? [] : (node.alarms ?? [])));
  if (alarms.length === 0) return null;
  const severe = alarms.filter(({ severity }) => severity !== "warning");
  const codes = [...new Set([...severe, ...alarms].map(({ code }) => printable(code)))];
  return (
    <Notice tone={severe.length > 0 ? "bad" : "warn"} lasting>
      <a href={linkTo("alarms")}>{t.activeAlarms(formatNumber(totalOf(nodes, (node) => node.alarms_count)))}</a>
      {` · ${codes.slice(0, SHOWN_MAX).join(", ")}${codes.length > SHOWN_MAX ? ", …" : ""}`}
    </Notice>
  );
}
