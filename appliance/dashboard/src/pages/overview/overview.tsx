import type { FleetCounts } from "../../api/fleet";
import { totalOf, type NodeSummary } from "../../api/overview";
import { useResource } from "../../api/resource";
import { useLive } from "../../api/stream";
import { Chart } from "../../components/chart";
import { FleetFigures } from "../../components/gateways";
import { Card, Loading, Page } from "../../components/layout";
import { Badge, Fact } from "../../components/values";
import { formatClock, formatNumber } from "../../format";
import { changeQuery, linkTo, useAddress } from "../../state/address";
import { t } from "../../texts";
import { isLarge, TroubledGateways } from "./groups";
import { BusiestClient, InterruptedLinks, WorstLink } from "./headlines";
import { LinkMap } from "./map";
import { LinkTable, TopClients } from "./tables";

export function OverviewPage() {
  const { overview, lost } = useLive();
  const { welcome } = useAddress().query;
  const { data: fleet, outdated } = useResource<FleetCounts>("/fleet");
  const large = isLarge(fleet);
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
          {!large && <InterruptedLinks links={overview.links} />}
          {fleet && (large || fleet.online < fleet.gateways) && (
            <Card title={t.fleet}>
              <FleetFigures counts={fleet} />
            </Card>
          )}
          <div class="split">
            <WorstLink overview={overview} />
            <BusiestClient overview={overview} />
          </div>
          <LinkMap overview={overview} grouped={large} />
          {fleet && large && <TroubledGateways fleet={fleet} />}
          <div class="split">
            <TopClients top={overview.top_clients} />
            <Traffic nodes={overview.nodes} />
          </div>
          {!large && overview.links.length > 0 && <LinkTable overview={overview} />}
        </div>
      ) : (
        <Loading />
      )}
    </Page>
  );
}

function Traffic({ nodes }: { nodes: NodeSummary[] }) {
  const { samples } = useLive();
  return (
    <Card title={t.messageRate} hint={t.allNodes}>
      <Chart
        label={t.messageRateChart}

        times={samples.map(({ time }) => time)}
        series={[
          { label: t.received, values: samples.map(({ received }) => received ?? null) },
          { label: t.sent, values: samples.map(({ sent }) => sent ?? null) },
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
