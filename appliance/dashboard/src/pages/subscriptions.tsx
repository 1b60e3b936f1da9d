import type { Subscription, Topic } from "../api/documents";
import { ClientLink } from "../components/client_actions";
import { Search } from "../components/filters";
import { Card, Page, Tabs } from "../components/layout";
import { List } from "../components/list";
import { NodeFilter } from "../components/nodes";
import { nameColumn, numberColumn, type Column } from "../components/table";
import { printable } from "../format";
import { linkTo, useAddress } from "../state/address";
import { t } from "../texts";

/** Leads to the subscribers of a filter, or to the members of a shared subscription. */
const FilterLink = ({ topic }: { topic: string }) => (
  <a href={linkTo("subscriptions", { topic })}>
    <bdi>{printable(topic)}</bdi>
  </a>
);

export const SUBSCRIPTION_COLUMNS: Column<Subscription>[] = [
  { title: t.topicFilter, kind: "prose", cell: (row) => <FilterLink topic={row.topic} /> },
  numberColumn(t.qos, (row) => row.qos),
  { title: t.noLocal, cell: (row) => (row.nl ? t.yes : t.no) },
  { title: t.keepsRetain, cell: (row) => (row.rap ? t.yes : t.no) },
];

export function SubscriptionsPage() {
  return (
    <Page title={t.subscriptions} hint={t.subscriptionsHint}>
      <Tabs
        tabs={[
          { id: "clients", title: t.byClient, view: <Subscriptions /> },
          { id: "topics", title: t.topics, view: <Topics /> },
        ]}
      />
    </Page>
  );
}

function Subscriptions() {
  const { clientid, topic, match_topic, node } = useAddress().query;
  const filters = (
    <>
      <Search name="clientid" label={t.exactClientId} />
      <Search name="topic" label={t.exactFilter} />
      <Search name="match_topic" label={t.receivesTopic} />
      <NodeFilter all />
    </>
  );
  return (
    <Card title={t.subscriptions} actions={filters}>
      <List<Subscription>
        path="/subscriptions"
        query={{ clientid, topic, match_topic, node }}
        identify={(row) => [row.node, row.clientid, row.topic]}
        empty={clientid || topic || match_topic ? t.noMatch : t.noSubscriptions}
        columns={[
          { title: t.clientId, cell: (row) => <ClientLink clientid={row.clientid} /> },
          ...SUBSCRIPTION_COLUMNS,
          nameColumn(t.node, (row) => row.node),
        ]}
      />
    </Card>
  );
}

function Topics() {
  const { topic, node } = useAddress().query;
  return (
    <Card
      title={t.topics}
      actions={
        <>
          <Search name="topic" label={t.exactFilter} />
          <NodeFilter all />
        </>
      }
    >
      <List<Topic>
        path="/topics"
        query={{ topic, node }}
        identify={(row) => row}
        empty={topic ? t.noMatch : t.noSubscriptions}
        columns={[
          { title: t.topicFilter, kind: "prose", cell: (row) => <FilterLink topic={row.topic} /> },
          nameColumn(t.node, (row) => row.node),
        ]}
      />
    </Card>
  );
}
