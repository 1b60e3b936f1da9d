// The part of a node's status that is about its cluster.
import { t } from "../../texts";

export const NODE_ROLES = { core: t.core, replicant: t.replicant };

type NodeRole = keyof typeof NODE_ROLES;

export interface Invitation {
  name: string;
  role: NodeRole;
  expires: string | null;
}

export interface Membership {
  state: "alone" | "searching" | "founding" | "joining" | "member" | "leaving" | "left" | "removed";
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
  /** The nodes that have a complete copy of this node's sessions. */
  replicas?: string[];
  replicas_wanted?: number;
  replicas_missing?: number;
  /** Batches of the journal that wait for a replica. */
  replica_waiting?: number;
}
