import type { Gateway, GatewayAlarm, GatewayRoute } from "../../api/fleet";
import { change, escaped } from "../../api/request";
import { useResource } from "../../api/resource";
import { Action } from "../../components/dialog";
import { GatewayLink, GatewayState } from "../../components/gateways";
import { Card, Loaded, Notice, Page } from "../../components/layout";
import { nameColumn, numberColumn, proseColumn, Table } from "../../components/table";
import { Badge, Fact, Name } from "../../components/values";
import { formatBytes, formatDate, formatDuration, NONE, printable } from "../../format";
import { linkTo } from "../../state/address";
import { t } from "../../texts";

interface Details extends Gateway {
  routes: GatewayRoute[];
}

const ROUTE_STATES = { ready: t.connected, connecting: t.connecting, paused: t.paused, unreachable: t.unreachable };

const known = (value: number | null, format: (value: number) => string) => (value === null ? NONE : format(value));

function Forget({ name }: { name: string }) {
  async function forget() {
    await change("DELETE", escaped`/fleet/gateways/${name}`);
    location.hash = linkTo("fleet");
  }
  return <Action label={t.forget} subject={name} effect={t.forgetEffect} kind="danger" run={forget} done={t.removed} />;
}

export function GatewayDetail({ name }: { name: string }) {
  const found = useResource<Details>(escaped`/fleet/gateways/${name}`);
  return (
    <>
      <a href={linkTo("fleet")}>← {t.allGateways}</a>
      <Page title={printable(name)} actions={found.data && <Forget name={name} />}>
        <Loaded from={found}>
          {(gateway) => (
            <>
              {gateway.name_shared && <Notice tone="warn">{t.nameShared}</Notice>}
              {gateway.relays_refused && <Notice tone="warn">{t.relaysRefused}</Notice>}
              {gateway.version === null && <Notice tone="neutral">{t.oldGateway}</Notice>}
              <Facts gateway={gateway} />
              {gateway.alarms_count !== null && <Alarms alarms={gateway.alarms} />}
              <Routes routes={gateway.routes} />
            </>
          )}
        </Loaded>
      </Page>
    </>
  );
}

function Facts({ gateway }: { gateway: Gateway }) {
  const { silent_after_seconds: silentAfter, state } = gateway;
  return (
    <Card
      title={t.gateway}
      hint={state === "online" ? undefined : t.lastValues}
      actions={<GatewayState {...gateway} />}
    >
      <dl class="facts padded">
        <Fact label={t.lastContact} note={t.ago(formatDuration(gateway.last_contact_seconds))}>
          {formatDate(gateway.last_contact_at)}
        </Fact>
        <Fact label={t.alarmAfterSilence}>{silentAfter === null ? t.notWatched : formatDuration(silentAfter)}</Fact>
        <Fact label={t.site}>
          <a href={linkTo("fleet", { site: gateway.site })}>
            <Name text={gateway.site} />
          </a>
        </Fact>
        <Fact label={t.relay}>{gateway.via ? <GatewayLink name={gateway.via} /> : NONE}</Fact>
        <Fact label={t.version} note={printable(gateway.architecture ?? "")}>
          <Name text={gateway.version} />
        </Fact>
        <Fact label={t.uptime}>{known(gateway.uptime_seconds, formatDuration)}</Fact>
        <Fact label={t.freeDisk}>{known(gateway.disk_free_bytes, formatBytes)}</Fact>
        <Fact label={t.certificateEnds}>{formatDate(gateway.certificate_expires_at)}</Fact>
        <Fact label={t.nodeId}>
          <Name text={gateway.node_id} />
        </Fact>
      </dl>
    </Card>
  );
}

function Alarms({ alarms }: { alarms: GatewayAlarm[] }) {
  return (
    <Card title={t.alarms}>
      <Table<GatewayAlarm>
        rows={alarms}
        identify={(row) => alarms.indexOf(row)}
        empty={t.noAlarms}
        columns={[
          nameColumn(t.alarm, (row) => row.code),
          {
            title: t.severity,
            cell: ({ severity }) => <Badge tone={severity === "warning" ? "warn" : "bad"}>{t[severity]}</Badge>,
          },
          proseColumn(t.alarmSubject, (row) => row.about),
        ]}
      />
    </Card>
  );
}

function Routes({ routes }: { routes: GatewayRoute[] }) {
  return (
    <Card title={t.routes} hint={t.lagHint}>
      <Table<GatewayRoute>
        rows={routes}
        identify={(row) => routes.indexOf(row)}
        empty={t.noLinks}
        columns={[
          nameColumn(t.route, (row) => row.route),
          nameColumn(t.upstream, (row) => row.upstream),
          proseColumn(t.state, (row) => [ROUTE_STATES[row.state], row.cause].filter(Boolean).join(": ")),
          numberColumn(t.eventsPerSecond, (row) => row.events_rate),
          numberColumn(t.waiting, (row) => row.waiting_bytes, formatBytes),
          numberColumn(t.lag, (row) => row.lag_seconds, formatDuration),
        ]}
      />
    </Card>
  );
}
