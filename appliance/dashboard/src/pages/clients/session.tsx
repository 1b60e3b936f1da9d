import { Kick, RemoveSession } from "../../components/client_actions";
import { Badge } from "../../components/values";
import { t } from "../../texts";

export interface Client {
  clientid: string;
  node: string;
  username: string | null;
  ip_address: string | null;
  connected: boolean;
  connected_at: string | null;
  disconnected_at: string | null;
  proto_ver: number | null;
  keepalive: number | null;
  listener: string | null;
  expiry_interval: number;
  subscriptions_cnt: number;
  inflight_cnt: number;
  mqueue_len: number;
}

export function ClientState({ connected }: Client) {
  return <Badge tone={connected ? "good" : "neutral"}>{connected ? t.connected : t.offline}</Badge>;
}

export function ClientActions({ clientid, connected }: Client) {
  return (
    <>
      {connected && <Kick clientid={clientid} />}
      <RemoveSession clientid={clientid} />
    </>
  );
}
