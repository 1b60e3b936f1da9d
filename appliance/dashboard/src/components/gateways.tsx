// Parts that the overview and the fleet page share.
import type { FleetCounts, Gateway } from "../api/fleet";
import { formatBytes, formatDuration, formatNumber, NONE, printable } from "../format";
import { linkTo } from "../state/address";
import { t } from "../texts";
import { nameColumn, numberColumn, type Column } from "./table";
import { Badge, Fact, Name, type Tone } from "./values";

const STATES: Record<Gateway["state"], { tone: Tone; title: string }> = {
  online: { tone: "good", title: t.online },
  away: { tone: "warn", title: t.away },
  silent: { tone: "bad", title: t.silent },
};

/** The values of the filter `trouble`, the worst one first. */
export const TROUBLES: { id: string; count: keyof FleetCounts; tone: Tone; title: string }[] = [
  { id: "silent", count: "silent", tone: "bad", title: t.silent },
  { id: "away", count: "away", tone: "warn", title: t.away },
  { id: "alarm", count: "alarmed", tone: "warn", title: t.withAlarm },
  { id: "behind", count: "behind", tone: "warn", title: t.behind },
  { id: "certificate", count: "certificates_ending", tone: "warn", title: t.certificateEndsSoon },
];

export function GatewayLink({ name }: { name: string }) {
  return (
    <a href={linkTo("fleet", { name })}>
      <Name text={name} />
    </a>
  );
}

export function GatewayState({ state }: Gateway) {
  return <Badge tone={STATES[state].tone}>{STATES[state].title}</Badge>;
}

/** Each number leads to its gateways. */
export function FleetFigures({ counts }: { counts: FleetCounts }) {
  return (
    <dl class="figures totals fleet-figures">
      <Fact label={t.online}>
        <a href={linkTo("fleet")}>{t.countOf(formatNumber(counts.online), formatNumber(counts.gateways))}</a>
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
    </dl>
  );
}

function alarmsOf({ alarms: [first], alarms_count }: Gateway): string {
  if (!first) return NONE;
  const others = (alarms_count ?? 1) - 1;
  return printable(first.code) + (others > 0 ? ` +${formatNumber(others)}` : "");
}

export const GATEWAY_COLUMNS: Column<Gateway>[] = [
  { title: t.gateway, cell: (row) => <GatewayLink name={row.name} /> },
  { title: t.state, cell: (row) => <GatewayState {...row} /> },
  { title: t.lastContact, cell: (row) => t.ago(formatDuration(row.last_contact_seconds)) },
  nameColumn(t.site, (row) => row.site),
  nameColumn(t.relay, (row) => row.via),
  nameColumn(t.version, (row) => row.version),
  { title: t.alarms, cell: alarmsOf },
  numberColumn(t.lag, (row) => (row.state === "online" ? row.lag_seconds : null), formatDuration),
  numberColumn(t.freeDisk, (row) => row.disk_free_bytes, formatBytes),
];
