// The document that the stream delivers each second. Rates are per second.
import { sumOf } from "../format";

export interface Overview {
  node: string;
  cluster: string | null;
  quorum: boolean;
  at: string;
  nodes: NodeSummary[];
  /** The worst one first. */
  links: Link[];
  links_count: number;
  top_clients: { messages: TopClient[]; bytes: TopClient[] };
}

/** The optional members are the last known ones. They are missing if the node has never responded. */
export interface NodeSummary {
  node: string;
  state: "up" | "slow" | "away";
  cause: string;
  age_seconds: number | null;
  site?: string;
  version?: string;
  uptime_seconds?: number;
  broker?: boolean;
  receiver?: boolean;
  connections?: number;
  sessions?: number;
  subscriptions?: number;
  messages_in_rate?: number;
  messages_out_rate?: number;
  events_in_rate?: number;
  /** Of all inputs, over the last minute. Nodes of release 0.2.0 lack this member and the next two. */
  events_rate?: number;
  waiting_bytes?: number;
  gateways_waiting_bytes?: number;
  routes?: number;
  dead_letters?: number;
  alarms_count?: number;
  alarms?: { code: string; severity: string }[];
}

/** The newest report of a sender about one route and upstream. */
export interface Link {
  node: string;
  site: string;
  route: string;
  upstream: string;
  to: { node: string; site: string }[];
  state: "ready" | "connecting" | "paused" | "unreachable" | "down" | "unknown";
  cause: string;
  age_seconds: number;
  /** True if the reports have ended. Rate, lag and time to drain are then null. */
  stale: boolean;
  waiting_bytes: number;
  /** Without the lines of files that are not read yet. */
  waiting_events: number;
  events_rate: number | null;
  lag_seconds: number | null;
  drain_seconds: number | null;
  last_report?: { lag_seconds: number | null };
}

export interface TopClient {
  clientid: string;
  username: string | null;
  ip_address: string;
  node: string;
  messages_rate: number;
  bytes_rate: number;
}

/** Returns a sum over the nodes that are not away. */
export function totalOf(nodes: NodeSummary[], value: (node: NodeSummary) => number | undefined): number {
  return sumOf(nodes, (node) => (node.state === "away" ? 0 : (value(node) ?? 0)));
}
