import type { Link, Overview, TopClient } from "../../api/documents";
import { ClientLink, Kick } from "../../components/client_actions";
import { Filter } from "../../components/filters";
import type { Choices } from "../../components/form";
import { Card } from "../../components/layout";
import { PagedTable } from "../../components/list";
import { Prose } from "../../components/prose";
import { nameColumn, numberColumn, Table } from "../../components/table";
import { Badge, Bar } from "../../components/values";
import { formatByteRate, formatBytes, formatNumber } from "../../format";
import { useAddress } from "../../state/address";
import { t } from "../../texts";
import { drainOf, healthOf, isOfAbsentGateway, lagOf, lastReportOf, receiversOf } from "./link_health";

export function TopClients({ top }: { top: Overview["top_clients"] }) {
  const order = useAddress().query.top === "bytes" ? "bytes" : "messages";
  const rate = (client: TopClient) => client[`${order}_rate`];
  const highest = Math.max(...top[order].map(rate));
  const orders: Choices = [
    ["", t.byMessages],
    ["bytes", t.byBytes],
  ];
  return (
    <Card title={t.topClients} hint={t.topClientsHint} actions={<Filter name="top" label={t.order} choices={orders} />}>
      <Table<TopClient>
        rows={top[order]}
        identify={(row) => [row.node, row.clientid]}
        empty={t.noPublishers}
        actions={(row) => <Kick clientid={row.clientid} />}
        columns={[
          {
            title: t.clientId,
            cell: (row) => (
              <div class="ranked">
                <ClientLink clientid={row.clientid} />
                <Bar share={rate(row) / highest} />
              </div>
            ),
          },
          nameColumn(t.node, (row) => row.node),
          numberColumn(t.messagesPerSecond, (row) => row.messages_rate),
          numberColumn(t.dataRate, (row) => row.bytes_rate, formatByteRate),
        ]}
      />
    </Card>
  );
}

function LinkState({ link }: { link: Link }) {
  const { tone, title } = healthOf(link);
  return (
    <>
      <Badge tone={tone}>{title}</Badge>
      <small>{link.stale ? lastReportOf(link) : <Prose text={link.cause} />}</small>
    </>
  );
}

export function LinkTable({ overview: { links, links_count } }: { overview: Overview }) {
  const hint =
    links.length < links_count ? t.worstOf(formatNumber(links.length), formatNumber(links_count)) : t.lagHint;
  return (
    <Card title={t.links} hint={hint}>
      <PagedTable<Link>
        rows={links.filter((link) => !isOfAbsentGateway(link))}
        identify={(row) => [row.node, row.route, row.upstream]}
        empty={t.noLinks}
        columns={[
          nameColumn(t.sender, (row) => row.node),
          nameColumn(t.receiver, receiversOf),
          nameColumn(t.route, (row) => row.route),
          { title: t.state, cell: (row) => <LinkState link={row} /> },
          numberColumn(t.eventsPerSecond, (row) => row.events_rate),
          numberColumn(t.waiting, (row) => row.waiting_bytes, formatBytes),
          { title: t.lag, kind: "number", cell: lagOf },
          { title: t.timeToDrain, kind: "number", cell: drainOf },
        ]}
      />
    </Card>
  );
}
