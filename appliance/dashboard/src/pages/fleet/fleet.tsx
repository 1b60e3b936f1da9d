import type { FleetCounts, Gateway, Group } from "../../api/documents";
import { NO_NAME } from "../../api/fleet";
import type { ListPage } from "../../api/request";
import { useResource } from "../../api/resource";
import { Filter, Search } from "../../components/filters";
import type { Choices } from "../../components/form";
import { FleetFigures, GATEWAY_COLUMNS, TROUBLES } from "../../components/gateways";
import { Card, Loaded, Page, Tabs } from "../../components/layout";
import { List } from "../../components/list";
import { formatDay, formatNumber, printable } from "../../format";
import { useAddress } from "../../state/address";
import { t } from "../../texts";
import { Certificates } from "./certificates";
import { GatewayDetail } from "./detail";
import { Devices } from "./devices";
import { Rollouts } from "./rollouts";

const GROUPS_REFRESH_MS = 30_000;

const TROUBLE_CHOICES: Choices = [
  ["", t.anyState],
  ...TROUBLES.map(({ id, title }): [string, string] => [id, title]),
  ["revoked", t.revoked],
];

const ORDERS: Choices = [
  ["", t.troubleFirst],
  ["name", t.byName],
  ["contact", t.byLastContact],
  ["lag", t.byLag],
  ["disk", t.byFreeDisk],
  ["certificate", t.byCertificate],
  ["version", t.byVersion],
  ["site", t.bySite],
];

/** Offers the first groups, and the one that the address selects. */
function GroupFilter({ by, label, any, none }: { by: string; label: string; any: string; none: string }) {
  const selected = useAddress().query[by];
  const groups = useResource<ListPage<Group>>(`/fleet/groups?by=${by}`, GROUPS_REFRESH_MS).data?.data ?? [];
  const counts = new Map(groups.map(({ name, gateways }) => [name, ` (${formatNumber(gateways)})`]));
  if (selected && !counts.has(selected)) counts.set(selected, "");
  const choices: Choices = [...counts]
    .sort(([one], [other]) => one.localeCompare(other, undefined, { numeric: true }))
    .map(([name, count]) => [name, (name === NO_NAME ? none : printable(name)) + count]);
  return <Filter name={by} label={label} choices={[["", any], ...choices]} />;
}

function Gateways() {
  const { search, trouble, site, via, version, sort } = useAddress().query;
  const filters = { search, trouble, site, via, version };
  const controls = (
    <>
      <Search name="search" label={t.nameOrSite} />
      <Filter name="trouble" label={t.state} choices={TROUBLE_CHOICES} />
      <GroupFilter by="site" label={t.site} any={t.anySite} none={t.unknown} />
      <GroupFilter by="via" label={t.relay} any={t.anyRelay} none={t.withoutRelay} />
      <GroupFilter by="version" label={t.version} any={t.anyVersion} none={t.unknown} />
      <Filter name="sort" label={t.order} choices={ORDERS} />
    </>
  );
  return (
    <Card title={t.gateways} actions={controls}>
      <List<Gateway>
        path="/fleet/gateways"
        query={{ ...filters, sort: sort || "urgency" }}
        identify={(row) => row.name}
        empty={Object.values(filters).some(Boolean) ? t.noMatch : t.noGateways}
        columns={[
          ...GATEWAY_COLUMNS,
          { title: t.certificateEnds, cell: (row) => formatDay(row.certificate_expires_at) },
        ]}
      />
    </Card>
  );
}

function Summary() {
  return (
    <Card title={t.summary}>
      <Loaded from={useResource<FleetCounts>("/fleet")}>{(counts) => <FleetFigures counts={counts} />}</Loaded>
    </Card>
  );
}

export function FleetPage() {
  const { name } = useAddress().query;
  if (name) return <GatewayDetail key={name} name={name} />;
  return (
    <Page title={t.fleet} hint={t.fleetHint}>
      <Tabs
        tabs={[
          {
            id: "gateways",
            title: t.gateways,
            view: (
              <>
                <Summary />
                <Gateways />
              </>
            ),
          },
          { id: "devices", title: t.devices, view: <Devices /> },
          { id: "certificates", title: t.certificates, view: <Certificates /> },
          { id: "rollouts", title: t.rollouts, view: <Rollouts /> },
        ]}
      />
    </Page>
  );
}
