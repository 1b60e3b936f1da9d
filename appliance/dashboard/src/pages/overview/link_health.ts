// The words for the state of a link. The headline, the map and the table use the same ones.
import type { Link } from "../../api/documents";
import { isBehind } from "../../api/lag";
import type { Tone } from "../../components/values";
import { formatDuration, NONE } from "../../format";
import { t } from "../../texts";

const SHORT_QUEUE = { bytes: 1024 * 1024, seconds: 5 };

const FAULTS: Record<Exclude<Link["state"], "ready">, Health> = {
  connecting: { tone: "warn", title: t.connecting },
  paused: { tone: "warn", title: t.paused },
  unreachable: { tone: "bad", title: t.unreachable },
  down: { tone: "bad", title: t.down },
  unknown: { tone: "warn", title: t.noReport },
};

interface Health {
  tone: Tone;
  title: string;
}

/** Events keep their age over all hops, so a relay after a slow link has a lag although it passes them on at once. */
export function hasShortQueue({ waiting_bytes, waiting_events, events_rate }: Link): boolean {
  return waiting_bytes < SHORT_QUEUE.bytes && waiting_events < (events_rate ?? 0) * SHORT_QUEUE.seconds;
}

export function healthOf(link: Link): Health {
  if (link.state !== "ready") return FAULTS[link.state] ?? FAULTS.unknown;
  if (isBehind(link.lag_seconds)) return { tone: "warn", title: t.behind };
  // The link may be cut, or its events may have paused. Only the next heartbeat tells, so this is no fault yet.
  return link.events_rate === null
    ? { tone: "neutral", title: t.noRecentEvents }
    : { tone: "good", title: t.keepingUp };
}

export const isHealthy = (link: Link) => ["good", "neutral"].includes(healthOf(link).tone);
/** Such a gateway has one row in the list of gateways, instead of one for each of its links in each panel. */
export const isOfAbsentGateway = ({ stale, member }: Link) => stale && !member;
export const receiversOf = (link: Link) => link.to.map(({ node }) => node).join(", ") || link.upstream;
export const lagOf = (link: Link) => (link.lag_seconds === null ? t.unknown : formatDuration(link.lag_seconds));

export function drainOf(link: Link): string {
  return link.stale ? t.unknown : formatDrain(link.drain_seconds, link.waiting_bytes > 0 && !isHealthy(link));
}

export function formatDrain(seconds: number | null, behind: boolean): string {
  if (!behind) return NONE;
  return seconds === null ? t.notDraining : formatDuration(seconds);
}

/** Returns the age of the last report, with the lag at that time if there was one. */
export function lastReportOf(link: Link): string {
  const age = t.lastReport(formatDuration(link.age_seconds));
  const lag = link.last_report?.lag_seconds ?? 0;
  return lag >= 1 ? `${age} · ${t.lagThen(formatDuration(lag))}` : age;
}
