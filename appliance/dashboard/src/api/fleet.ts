// The documents about gateways. Members that a gateway of an old version does not report are null.

/** Stands for no relay, or an unknown version, in the name of a group and in filters. */
export const NO_NAME = "-";

export interface FleetCounts {
  gateways: number;
  online: number;
  away: number;
  silent: number;
  /** This member and those below count online gateways only. */
  alarmed: number;
  behind: number;
  certificates_ending: number;
  lag_seconds: number;
  waiting_bytes: number;
  events_rate: number;
}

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
}
