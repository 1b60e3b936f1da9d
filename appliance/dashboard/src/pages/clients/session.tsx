import type { Client } from "../../api/documents";
import { BanClient, Kick, RemoveSession } from "../../components/client_actions";
import { Badge } from "../../components/values";
import { t } from "../../texts";

export function ClientState({ connected, banned }: Client) {
  if (banned && !connected) return <Badge tone="bad">{t.bannedState}</Badge>;
  return <Badge tone={connected ? "good" : "neutral"}>{connected ? t.connected : t.offline}</Badge>;
}

export function ClientActions({ clientid, connected, banned }: Client) {
  return (
    <>
      {connected && <Kick clientid={clientid} />}
      {!banned && <BanClient clientid={clientid} />}
      <RemoveSession clientid={clientid} />
    </>
  );
}
