// The documents about gateways. Members that a gateway of an old version does not report are null.

/** Stands for no relay, or an unknown version, in the name of a group and in filters. */
export const NO_NAME = "-";

export interface FleetCounts {
  gateways: number;
  online: number;
  away: number;
  silent: number;
  revoked: number;
  differing: number;
  /** This member and those below count online gateways only. */
  alarmed: number;
  behind: number;
  certificates_ending: number;
  lag_seconds: number;
  waiting_bytes: number;
  events_rate: number;
}

export const inService = ({ online, away, silent }: FleetCounts) => online + away + silent;

export interface Group extends FleetCounts {
  name: string;
}

export interface GatewayAlarm {
  code: string;
  severity: "warning" | "error" | "critical";
  about: string;
}

export interface GatewayRoute {
  route: string;
  upstream: string;
  state: "ready" | "connecting" | "paused" | "unreachable";
  cause: string;
  lag_seconds: number;
  waiting_bytes: number;
  events_rate: number;
}

export interface Difference {
  kind: string;
  text: string;
  remedy: string;
  since_at: string;
  /** False while it can end by itself: a rollout is on its way, or the gateway is off. */
  lasting: boolean;
}

export interface Gateway {
  name: string;
  site: string;
  node_id: string;
  state: "online" | "away" | "silent";
  last_contact_at: string;
  last_contact_seconds: number;
  silent_after_seconds: number | null;
  via: string | null;
  name_shared: boolean;
  relays_refused: boolean;
  version: string | null;
  architecture: string | null;
  uptime_seconds: number | null;
  lag_seconds: number | null;
  waiting_bytes: number | null;
  events_rate: number | null;
  alarms_count: number | null;
  alarms: GatewayAlarm[];
  disk_free_bytes: number | null;
  certificate_expires_at: string | null;
  enrolment: "enrolled" | "revoked" | null;
  group: string | null;
  plan: { signed_at: string; phase: string; failed: boolean; detail: string } | null;
  differences: Difference[];
}

export interface Counts {
  under_way: number;
  done: number;
  failed: number;
}

export interface Rollout extends Counts {
  group: string;
  serial: number;
  rollback: boolean;
  state: string;
  reason: string;
  signed_at: string;
  gateways: number;
  wave: number;
  waves: (Counts & { places: number })[];
}
