import type { FleetCounts, NodeSummary, Overview, Rollout } from "../../api/documents";
import { totalOf } from "../../api/overview";
import type { ListPage } from "../../api/request";
import { useResource } from "../../api/resource";
import { useLive } from "../../api/stream";
import { Chart } from "../../components/chart";
import { Card, Loading, Page } from "../../components/layout";
import { Badge, Fact } from "../../components/values";
import { formatClock, formatNumber } from "../../format";
import { changeQuery, linkTo, useAddress } from "../../state/address";
import { t } from "../../texts";
import { Arrivals } from "./arrivals";
import { isLarge, WorstGateways } from "./groups";
import { BusiestClient, InterruptedLinks, WorstLink } from "./headlines";
import { History } from "./history";
import { isOfAbsentGateway } from "./link_health";
import { LinkMap } from "./map";
import { ActiveAlarms, UnfinishedRollouts } from "./notices";
import { LinkTable, TopClients } from "./tables";

export function OverviewPage() {
  const { overview, lost } = useLive();
  const { welcome } = useAddress().query;
  const { data: fleet, outdated } = useResource<FleetCounts>("/fleet");
  const rollouts = useResource<ListPage<Rollout>>("/fleet/rollouts").data?.data ?? [];
  const state = overview && !lost && (
    <Badge tone="good">
      {t.live} · {formatClock(overview.at)}
    </Badge>
  );
  return (
    <Page title={t.overview} actions={state}>
      {welcome && <NextSteps />}
      {overview && !outdated ? (
        <div class={lost ? "stack outdated" : "stack"}>
          <UnfinishedRollouts rollouts={rollouts} />
          <ActiveAlarms nodes={overview.nodes} />
          <Panels overview={overview} fleet={fleet} />
        </div>
      ) : (
        <Loading />
      )}
    </Page>
  );
}

function Panels({ overview, fleet }: { overview: Overview; fleet?: FleetCounts }) {
  const { nodes, links, top_clients: top } = overview;
  const { samples } = useLive();
  const large = isLarge(fleet);
  const hasGateways = (fleet?.gateways ?? 0) > 0;
  const absent = fleet ? fleet.silent + fleet.away : 0;
  // The samples keep the panels in place between the messages of a quiet client.
  const hasPublishers = top.messages.length > 0 || samples.some(({ received }) => received);
  const hasClients = hasPublishers || nodes.some((node) => node.connections || node.sessions);
  return (
    <>
      {nodes.some((node) => node.receiver) && <Arrivals />}
      {!large && <InterruptedLinks links={links} />}
      <div class="split">
        <WorstLink overview={overview} absent={absent} />
        {hasPublishers && <BusiestClient overview={overview} />}
      </div>
      {fleet && hasGateways && <WorstGateways fleet={fleet} />}
      {(hasGateways || nodes.some((node) => node.routes)) && <History nodes={nodes} hasGateways={hasGateways} />}
      <LinkMap overview={overview} grouped={large} />
      {hasClients && (
        <div class="split">
          {hasPublishers && <TopClients top={top} />}
          <Traffic nodes={nodes} />
        </div>
      )}
      {!large && !links.every(isOfAbsentGateway) && <LinkTable overview={overview} />}
    </>
  );
}

function Traffic({ nodes }: { nodes: NodeSummary[] }) {
  const { samples } = useLive();
  return (
    <Card title={t.messageRate} hint={t.allNodes}>
      <Chart
        label={t.messageRateChart}
        spanSecondsMin={20}
        times={samples.map(({ time }) => time)}
        series={[
          {
            label: t.received,
            values: samples.map(({ received }) => received ?? null),
            present: samples.at(-1)?.received ?? 0,
          },
          { label: t.sent, values: samples.map(({ sent }) => sent ?? null), present: samples.at(-1)?.sent ?? 0 },
        ]}
      />
      <dl class="figures totals">
        <Fact label={t.connections}>{formatNumber(totalOf(nodes, (node) => node.connections))}</Fact>
        <Fact label={t.sessions}>{formatNumber(totalOf(nodes, (node) => node.sessions))}</Fact>
        <Fact label={t.subscriptions}>{formatNumber(totalOf(nodes, (node) => node.subscriptions))}</Fact>
      </dl>
    </Card>
  );
}

const STEPS = [
  { page: "access", title: t.stepUser, text: t.stepUserText },
  { page: "mqtt", title: t.stepMessage, text: t.stepMessageText },
  { page: "configuration", title: t.stepRoute, text: t.stepRouteText },
];

function NextSteps() {
  return (
    <Card title={t.nextSteps} actions={<button onClick={() => changeQuery({ welcome: undefined })}>{t.close}</button>}>
      <ol class="columns padded steps">
        {STEPS.map(({ page, title, text }) => (
          <li>
            <a href={linkTo(page)}>
              <strong>{title}</strong>
              <small>{text}</small>
            </a>
          </li>
        ))}
      </ol>
    </Card>
  );
}
