// The map is nested lists, not a drawing: a receiver is as high as its senders together, so each wire is a straight line.
import type { NodeSummary, Overview } from "../../api/overview";
import { GatewayLink } from "../../components/gateways";
import { Card } from "../../components/layout";
import { NodeState } from "../../components/nodes";
import { Name } from "../../components/values";
import { formatBytes, formatDuration, formatNumber, sumOf } from "../../format";
import { t } from "../../texts";
import { GroupChoice, GroupedSenders } from "./groups";
import { drainOf, healthOf, isHealthy, lagOf, lastReportOf } from "./link_health";
import { arrange, type Hop, type Place, type Tree } from "./topology";

/** `grouped`: the senders are groups of gateways. */
export function LinkMap({ overview, grouped }: { overview: Overview; grouped: boolean }) {
  const { home, outgoing, others } = arrange(overview);
  return (
    <Card title={t.map} actions={grouped && <GroupChoice />}>
      <div class="map" tabIndex={0}>
        <div class="branch">
          {grouped ? <GroupedSenders /> : <Senders tree={home} />}
          <Home nodes={overview.nodes} />
          {outgoing.length > 0 && (
            <ul>
              {outgoing.map((hop) => (
                <li key={hop.to.node} class="branch">
                  <Wire hop={hop} />
                  <Remote place={hop.to} />
                </li>
              ))}
            </ul>
          )}
        </div>
        {!grouped &&
          others.map((tree) => (
            <div key={tree.place.node} class="branch">
              <Senders tree={tree} />
              <Remote place={tree.place} />
            </div>
          ))}
      </div>
    </Card>
  );
}

function Senders({ tree: { senders, omitted } }: { tree: Tree }) {
  if (senders.length === 0) return null;
  return (
    <ul>
      {senders.map(({ hop, tree }) => (
        <li key={hop.from.node} class="branch">
          <Senders tree={tree} />
          <Remote place={hop.from} sender />
          <Wire hop={hop} />
        </li>
      ))}
      {omitted > 0 && <li class="hint">{t.moreSenders(formatNumber(omitted))}</li>}
    </ul>
  );
}

function Remote({ place, sender }: { place: Place; sender?: boolean }) {
  return (
    <div class="place">
      {place.site && (
        <small>
          <Name text={place.site} />
        </small>
      )}
      <strong>{sender ? <GatewayLink name={place.node} /> : <Name text={place.node} />}</strong>
    </div>
  );
}

function Wire({ hop: { links } }: { hop: Hop }) {
  const [worst] = links;
  const { tone, title } = healthOf(worst);
  const rate = t.eventRate(formatNumber(sumOf(links, (link) => link.events_rate ?? 0)));
  const waiting = t.bytesWaiting(formatBytes(sumOf(links, (link) => link.waiting_bytes)));
  const drain = worst.drain_seconds ? t.drainsIn(drainOf(worst)) : worst.waiting_bytes > 0 && t.notDraining;
  const details = worst.stale
    ? [lastReportOf(worst), t.atThatTime(waiting)]
    : isHealthy(worst)
      ? [rate]
      : [`${waiting} · ${rate}`, drain];
  return (
    <div class={`wire ${tone} ${worst.state === "ready" ? "" : "broken"}`}>
      <span class="toned">
        {title}
        {!isHealthy(worst) && !!worst.lag_seconds && ` · ${lagOf(worst)}`}
      </span>
      <span class="line" />
      <small>{details.filter(Boolean).join("\n")}</small>
    </div>
  );
}

function Home({ nodes }: { nodes: NodeSummary[] }) {
  const sites = [...new Set(nodes.map(({ site }) => site))];
  return (
    <div class="place home">
      {sites.map((site) => (
        <div key={site}>
          <small>
            {t.site} <Name text={site ?? t.unknown} />
          </small>
          <ul>
            {nodes
              .filter((node) => node.site === site)
              .map((node) => (
                <Member key={node.node} node={node} />
              ))}
          </ul>
        </div>
      ))}
    </div>
  );
}

function Member({ node }: { node: NodeSummary }) {
  const seen = node.age_seconds === null ? node.cause : t.lastSeen(formatDuration(node.age_seconds));
  const load = node.broker
    ? t.nodeLoad(formatNumber(node.connections ?? 0), formatNumber(node.messages_in_rate ?? 0))
    : node.receiver && t.eventRate(formatNumber(node.events_in_rate ?? 0));
  return (
    <li>
      <div class="heading">
        <strong>
          <Name text={node.node} />
        </strong>
        <NodeState state={node.state} />
      </div>
      <small>{node.state === "up" ? load : seen}</small>
    </li>
  );
}
