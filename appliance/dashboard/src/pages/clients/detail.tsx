import type { Client, SessionMessage } from "../../api/documents";
import { escaped, type ListPage } from "../../api/request";
import { useResource } from "../../api/resource";
import { BackLink, Card, Empty, Loaded, Notice, Page } from "../../components/layout";
import { List, PagedTable } from "../../components/list";
import { dateColumn, nameColumn, numberColumn, proseColumn } from "../../components/table";
import { Fact, Name } from "../../components/values";
import { formatBase64, formatBytes, formatDate, formatDuration, formatNumber, NONE, printable } from "../../format";
import { linkTo } from "../../state/address";
import { t } from "../../texts";
import { SUBSCRIPTION_COLUMNS } from "../subscriptions";
import { ClientActions, ClientState } from "./session";

const PROTOCOLS: Record<number, string> = { 3: "MQTT 3.1", 4: "MQTT 3.1.1", 5: "MQTT 5.0" };
const NEVER_EXPIRES = 0xffffffff;

export function ClientDetail({ clientid }: { clientid: string }) {
  const found = useResource<ListPage<Client>>(escaped`/clients?clientid=${clientid}`);
  const client = found.data?.data[0];
  return (
    <>
      <BackLink detail="id" title={t.allClients} />
      <Page title={printable(clientid)} actions={client && <ClientActions {...client} />}>
        <Loaded from={found}>{() => (client ? <SessionCards client={client} /> : <Empty text={t.noSession} />)}</Loaded>
      </Page>
    </>
  );
}

function SessionCards({ client }: { client: Client }) {
  const { clientid, node } = client;
  return (
    <>
      {client.banned && (
        <Notice tone="warn">
          {t.banApplies} <a href={linkTo("access", { tab: "bans" })}>{t.bans}</a>
        </Notice>
      )}
      <Card title={t.session} actions={<ClientState {...client} />}>
        <dl class="facts padded">
          <Fact label={t.node}>{node}</Fact>
          <Fact label={t.username}>
            <Name text={client.username} />
          </Fact>
          <Fact label={t.address}>
            <Name text={client.ip_address} />
          </Fact>
          <Fact label={t.listener}>
            <Name text={client.listener} />
          </Fact>
          <Fact label={t.protocol}>{PROTOCOLS[client.proto_ver ?? 0] ?? NONE}</Fact>
          <Fact label={t.since}>{formatDate(client.connected ? client.connected_at : client.disconnected_at)}</Fact>
          <Fact label={t.keepAlive}>{client.keepalive ? formatDuration(client.keepalive) : NONE}</Fact>
          <Fact label={t.sessionExpiry}>
            {client.expiry_interval === NEVER_EXPIRES ? t.never : formatDuration(client.expiry_interval)}
          </Fact>
          <Fact label={t.inflight}>{formatNumber(client.inflight_cnt)}</Fact>
          <Fact label={t.queued}>{formatNumber(client.mqueue_len)}</Fact>
        </dl>
      </Card>
      <Card title={t.subscriptions}>
        <List
          path="/subscriptions"
          query={{ clientid, node }}
          columns={SUBSCRIPTION_COLUMNS}
          identify={(row) => row.topic}
          empty={t.noSubscriptions}
        />
      </Card>
      <Card title={t.inflight} hint={t.inflightHint}>
        <Messages path={escaped`/clients/${clientid}/inflight_messages?node=${node}`} />
      </Card>
      <Card title={t.queued} hint={t.queuedHint}>
        <Messages path={escaped`/clients/${clientid}/mqueue_messages?node=${node}`} />
      </Card>
    </>
  );
}

function Messages({ path }: { path: string }) {
  return (
    <Loaded from={useResource<ListPage<SessionMessage>>(path)}>
      {({ data }) => (
        <PagedTable<SessionMessage>
          rows={data}
          identify={(row) => data.indexOf(row)}
          empty={t.noSessionMessages}
          columns={[
            proseColumn(t.topic, (row) => row.topic),
            nameColumn(t.payload, (row) => row.payload && formatBase64(row.payload)),
            numberColumn(t.qos, (row) => row.qos),
            numberColumn(t.size, (row) => row.payload_bytes, formatBytes),
            dateColumn(t.published, (row) => row.publish_at),
          ]}
        />
      )}
    </Loaded>
  );
}
