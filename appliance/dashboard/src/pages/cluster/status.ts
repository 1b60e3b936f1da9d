// The part of a node's status that is about its cluster.
import { t } from "../../texts";

export const NODE_ROLES = { core: t.core, replicant: t.replicant };

type NodeRole = keyof typeof NODE_ROLES;

export interface Invitation {
  name: string;
  role: NodeRole;
  expires: string | null;
}

export interface Replica {
  node: string;
  in_sync: boolean;
  lag_seconds: number;
}

export interface Membership {
  state: "alone" | "searching" | "joining" | "member" | "leaving" | "removed";
  cause: string;
  members: { name: string; role: NodeRole; state: string; address: string }[];
  invitations: Invitation[];
}

export interface Peer {
  name: string;
  state: string;
  cause: string;
  in_sync: boolean;
  round_trip_seconds: number;
  spool_bytes: number;
}

export interface ClusterStatus {
  node: string;
  peers: Peer[];
  membership?: Membership;
  /** The nodes that have a copy of this node's sessions. */
  replicas?: Replica[];
}
