import type { GatewayDevice } from "../../api/documents";
import { change, escaped } from "../../api/request";
import { Action } from "../../components/dialog";
import { Filter, Search } from "../../components/filters";
import type { Choices } from "../../components/form";
import { Card } from "../../components/layout";
import { List } from "../../components/list";
import { causeColumn, dateColumn, nameColumn } from "../../components/table";
import { Badge } from "../../components/values";
import { useAddress } from "../../state/address";
import { t } from "../../texts";

const STATES = {
  online: { title: t.online, tone: "good" },
  offline: { title: t.offline, tone: "warn" },
  overdue: { title: t.overdue, tone: "bad" },
  unknown: { title: t.unknown, tone: "neutral" },
  revoked: { title: t.revoked, tone: "neutral" },
} as const;

const STATE_CHOICES: Choices = [
  ["", t.anyState],
  ...Object.entries(STATES).map(([id, { title }]): [string, string] => [id, title]),
  ["pending", t.changePending],
];

function stateOf(row: GatewayDevice) {
  const { title, tone } = STATES[row.overdue ? "overdue" : row.state];
  return <Badge tone={tone}>{title}</Badge>;
}

function actionsOf({ gateway, name, state }: GatewayDevice) {
  return state === "revoked" ? null : (
    <Action
      label={t.revoke}
      subject={`${gateway}/${name}`}
      effect={t.revokeDeviceEffect}
      kind="danger"
      run={() => change("DELETE", escaped`/fleet/devices/${gateway}/${name}`)}
      done={t.revoked}
    />
  );
}

export function Devices() {
  const { gateway, search, state } = useAddress().query;
  const controls = (
    <>
      <Search name="gateway" label={t.gateway} />
      <Search name="search" label={t.name} />
      <Filter name="state" label={t.state} choices={STATE_CHOICES} />
    </>
  );
  return (
    <Card title={t.devices} hint={t.devicesHint} actions={controls}>
      <List<GatewayDevice>
        path="/fleet/devices"
        query={{ gateway, search, state }}
        identify={(row) => [row.gateway, row.name]}
        empty={gateway || search || state ? t.noMatch : t.noDevices}
        columns={[
          nameColumn(t.device, (row) => row.name),
          nameColumn(t.gateway, (row) => row.gateway),
          { title: t.state, cell: stateOf },
          dateColumn(t.since, (row) => row.since_at),
          causeColumn(t.reason, (row) =>
            [row.reason, row.pending && t.changePending, row.trouble].filter(Boolean).join("; "),
          ),
        ]}
        actions={actionsOf}
      />
    </Card>
  );
}
