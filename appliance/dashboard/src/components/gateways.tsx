// Parts that the overview and the fleet page share.
import type { FleetCounts, Gateway } from "../api/documents";
import { inService } from "../api/fleet";
import { isBehind } from "../api/lag";
import { nodeTime } from "../api/stream";
import { formatBytes, formatDuration, formatNumber, NONE, printable } from "../format";
import { linkTo } from "../state/address";
import { t } from "../texts";
import { nameColumn, numberColumn, type Column } from "./table";
import { Badge, Fact, Name, type Tone } from "./values";
import { VerdictBadge } from "./verdict";

// The threshold by which the node counts this trouble (core/fleet/summary.h).
const CERTIFICATE_NOTICE_MS = 30 * 86_400_000;

/** The values of the filter `trouble`, the worst one first. */
export const TROUBLES: { id: string; count: keyof FleetCounts; tone: Tone; title: string }[] = [
  { id: "missing", count: "missing", tone: "bad", title: t.lossOfEvents },
  { id: "silent", count: "silent", tone: "bad", title: t.silent },
  { id: "away", count: "away", tone: "warn", title: t.away },
  { id: "unknown", count: "unknown", tone: "warn", title: t.unproven },
  { id: "alarm", count: "alarmed", tone: "warn", title: t.withAlarm },
  { id: "differs", count: "differing", tone: "warn", title: t.differs },
  { id: "behind", count: "behind", tone: "warn", title: t.behind },
  { id: "certificate", count: "certificates_ending", tone: "warn", title: t.certificateEndsSoon },
];

export const troublesOf = (counts: FleetCounts) => TROUBLES.filter(({ count }) => counts[count]);

/** Returns false if the reported values of a gateway are from the past. */
export const isPresent = ({ state, enrolment }: Gateway) => state === "online" && enrolment !== "revoked";

/** Returns the worst fact about a gateway. Only a gateway that needs nothing is green. */
export function conditionOf(gateway: Gateway): { tone: Tone; title: string } {
  const { state, verdict, alarms, certificate_expires_at: end } = gateway;
  if (verdict?.state === "missing") return { tone: "bad", title: t.lossOfEvents };
  if (gateway.enrolment === "revoked") return { tone: "neutral", title: t.revoked };
  if (state === "silent") return { tone: "bad", title: t.silent };
  if (state === "away") return { tone: "warn", title: t.away };
  if (gateway.plan?.failed) return { tone: "bad", title: t.planFailed };
  if (alarms.some(({ severity }) => severity !== "warning")) return { tone: "bad", title: t.alarm };
  if (verdict?.state === "unknown" || verdict?.state === "stale") return { tone: "warn", title: t.unproven };
  if (gateway.alarms_count || gateway.name_shared || gateway.relays_refused) return { tone: "warn", title: t.warning };
  if (gateway.differences.some(({ lasting }) => lasting)) return { tone: "warn", title: t.differs };
  if (isBehind(gateway.lag_seconds)) return { tone: "warn", title: t.behind };
  if (end && Date.parse(end) < nodeTime() + CERTIFICATE_NOTICE_MS)
    return { tone: "warn", title: t.certificateEndsSoon };
  if (!gateway.rate_current) return { tone: "neutral", title: t.noRecentEvents };
  return { tone: "good", title: t.online };
}

export function GatewayLink({ name }: { name: string }) {
  return (
    <a href={linkTo("fleet", { name })}>
      <Name text={name} />
    </a>
  );
}

export function GatewayState(gateway: Gateway) {
  const { tone, title } = conditionOf(gateway);
  return <Badge tone={tone}>{title}</Badge>;
}

/** Each number leads to its gateways. */
export function FleetFigures({ counts }: { counts: FleetCounts }) {
  return (
    <dl class="figures totals fleet-figures">
      <Fact label={t.online}>
        <a href={linkTo("fleet")}>{t.countOf(formatNumber(counts.online), formatNumber(inService(counts)))}</a>
      </Fact>
      {TROUBLES.map(({ id, count, tone, title }) => (
        <Fact key={id} label={title}>
          {counts[count] === 0 ? (
            "0"
          ) : (
            <a class={`toned ${tone}`} href={linkTo("fleet", { trouble: id })}>
              {formatNumber(counts[count])}
            </a>
          )}
        </Fact>
      ))}
      {counts.revoked > 0 && (
        <Fact label={t.revoked}>
          <a href={linkTo("fleet", { trouble: "revoked" })}>{formatNumber(counts.revoked)}</a>
        </Fact>
      )}
    </dl>
  );
}

function alarmsOf({ alarms: [first], alarms_count }: Gateway): string {
  if (!first) return NONE;
  const others = (alarms_count ?? 1) - 1;
  return printable(first.code) + (others > 0 ? ` +${formatNumber(others)}` : "");
}

export const GATEWAY_COLUMNS: Column<Gateway>[] = [
  {
    title: t.gateway,
    cell: (row) => (
      <>
        <GatewayLink name={row.name} /> {row.role === "datacenter" && <Badge tone="neutral">{t.datacenter}</Badge>}
      </>
    ),
  },
  { title: t.state, cell: (row) => <GatewayState {...row} /> },
  {
    title: t.events,
    cell: ({ verdict }) =>
      verdict ? (
        <>
          <VerdictBadge {...verdict} />
          {verdict.on_the_way > 0 && (
            <small class="unbroken">{t.countOnTheWay(formatNumber(verdict.on_the_way))}</small>
          )}
        </>
      ) : (
        NONE
      ),
  },
  { title: t.lastContact, cell: (row) => t.ago(formatDuration(row.last_contact_seconds)) },
  nameColumn(t.site, (row) => row.site),
  nameColumn(t.relay, (row) => row.via),
  nameColumn(t.version, (row) => row.version),
  { title: t.alarms, cell: (row) => (isPresent(row) && row.alarms_count !== null ? alarmsOf(row) : t.unknown) },
  numberColumn(t.eventsPerSecond, (row) => (row.rate_current ? row.events_rate : null)),
  numberColumn(t.lag, (row) => (isPresent(row) ? row.lag_seconds : null), formatDuration),
  numberColumn(t.freeDisk, (row) => row.disk_free_bytes, formatBytes),
];
