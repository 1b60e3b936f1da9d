import type { Gateway, GatewayAlarm, GatewayCertificate, GatewayDetails, GatewayRoute } from "../../api/documents";
import { change, escaped, type ListPage } from "../../api/request";
import { useResource } from "../../api/resource";
import { Action } from "../../components/dialog";
import { GatewayLink, GatewayState, isPresent } from "../../components/gateways";
import { BackLink, Card, Loaded, Notice, Page } from "../../components/layout";
import { causeColumn, nameColumn, numberColumn, proseColumn, Table } from "../../components/table";
import { Badge, Fact, Name } from "../../components/values";
import { formatBytes, formatDate, formatDuration, formatNumber, NONE, printable } from "../../format";
import { linkTo, returnToList } from "../../state/address";
import { t } from "../../texts";
import { PathAudit } from "../path_audit";
import { Adopt, Revoke } from "./certificates";
import { Differences, Plan } from "./plan";

const ROUTE_STATES = { ready: t.connected, connecting: t.connecting, paused: t.paused, unreachable: t.unreachable };

const known = (value: number | null, format: (value: number) => string) => (value === null ? NONE : format(value));

function Forget({ name }: { name: string }) {
  async function forget() {
    await change("DELETE", escaped`/fleet/gateways/${name}`);
    returnToList("name");
  }
  return <Action label={t.forget} subject={name} effect={t.forgetEffect} kind="danger" run={forget} done={t.removed} />;
}

export function GatewayDetail({ name }: { name: string }) {
  const found = useResource<GatewayDetails>(escaped`/fleet/gateways/${name}`);
  return (
    <>
      <BackLink detail="name" title={t.allGateways} />
      <Page title={printable(name)} actions={found.data && <Controls {...found.data} />}>
        <Loaded from={found}>{(gateway) => <Cards gateway={gateway} />}</Loaded>
      </Page>
    </>
  );
}

function Controls({ name, enrolment }: Gateway) {
  const found = useResource<ListPage<GatewayCertificate>>(escaped`/fleet/certificates?state=unknown&search=${name}`);
  const unknown = found.data?.data.some((row) => row.name === name);
  return (
    <>
      {unknown && <Adopt name={name} />}
      {(unknown || enrolment === "enrolled") && <Revoke name={name} />}
      <Forget name={name} />
    </>
  );
}

function Cards({ gateway }: { gateway: GatewayDetails }) {
  const revoked = gateway.enrolment === "revoked";
  const managed = gateway.enrolment !== null || gateway.group !== null;
  return (
    <>
      {revoked && <Notice tone="warn">{t.gatewayRevoked}</Notice>}
      {gateway.name_shared && <Notice tone="warn">{t.nameShared}</Notice>}
      {gateway.relays_refused && <Notice tone="warn">{t.relaysRefused}</Notice>}
      {gateway.version === null && <Notice tone="neutral">{t.oldGateway}</Notice>}
      <Facts gateway={gateway} />
      {managed && <Plan gateway={gateway} />}
      {((managed && !revoked) || gateway.differences.length > 0) && <Differences gateway={gateway} />}
      {gateway.alarms_count !== null && <Alarms gateway={gateway} />}
      <Routes gateway={gateway} />
      <PathAudit of={gateway.name} />
    </>
  );
}

function Facts({ gateway }: { gateway: Gateway }) {
  const silentAfter = gateway.enrolment === "revoked" ? null : gateway.silent_after_seconds;
  return (
    <Card
      title={t.gateway}
      hint={isPresent(gateway) ? undefined : t.lastValues}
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

function Alarms({ gateway }: { gateway: Gateway }) {
  const { alarms, alarms_count: count } = gateway;
  const part = count && count > alarms.length ? t.worstOf(formatNumber(alarms.length), formatNumber(count)) : undefined;
  return (
    <Card title={t.alarms} hint={isPresent(gateway) || alarms.length === 0 ? part : t.lastValues}>
      <Table<GatewayAlarm>
        rows={alarms}
        identify={(row) => alarms.indexOf(row)}
        empty={isPresent(gateway) ? t.noAlarms : t.noAlarmsThen}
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

function Routes({ gateway }: { gateway: GatewayDetails }) {
  const { routes } = gateway;
  const present = isPresent(gateway);
  const stateOf = (row: GatewayRoute) => [present ? ROUTE_STATES[row.state] : t.noReport, row.cause];
  return (
    <Card title={t.routes} hint={t.lagHint}>
      <Table<GatewayRoute>
        rows={routes}
        identify={(row) => routes.indexOf(row)}
        empty={t.noLinks}
        columns={[
          nameColumn(t.route, (row) => row.route),
          nameColumn(t.upstream, (row) => row.upstream),
          causeColumn(t.state, (row) => stateOf(row).filter(Boolean).join(": ")),
          numberColumn(t.eventsPerSecond, (row) => (present && gateway.rate_current ? row.events_rate : null)),
          numberColumn(present ? t.waiting : t.waitingThen, (row) => row.waiting_bytes, formatBytes),
          numberColumn(t.lag, (row) => (present ? row.lag_seconds : null), formatDuration),
        ]}
      />
    </Card>
  );
}
