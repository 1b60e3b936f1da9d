// The map is nested lists, not a drawing: a receiver is as high as its senders together, so each wire is a straight line.
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Gateway, NodeSummary, Overview } from "../../api/documents";
import type { ListPage } from "../../api/request";
import { useResource } from "../../api/resource";
import { conditionOf, GatewayLink, GatewayState } from "../../components/gateways";
import { Card } from "../../components/layout";
import { NodeState } from "../../components/nodes";
import { Badge, Name } from "../../components/values";
import { DOUBTS } from "../../components/verdict";
import { formatBytes, formatDuration, formatNumber, sumOf } from "../../format";
import { t } from "../../texts";
import { GroupChoice, GroupedSenders } from "./groups";
import { drainOf, healthOf, isHealthy, lagOf, lastReportOf } from "./link_health";
import { arrange, BRANCHES_MAX, type Hop, type Place, type Tree } from "./topology";

const Gateways = createContext<Gateway[]>([]);

/** `grouped`: the senders are groups of gateways. */
export function LinkMap({ overview, grouped }: { overview: Overview; grouped: boolean }) {
  const { home, outgoing, others } = arrange(overview);
  const gateways = useResource<ListPage<Gateway>>(
    `/fleet/gateways?limit=${BRANCHES_MAX}`,
    grouped ? Infinity : undefined,
  );
  return (
    <Card title={t.map} actions={grouped && <GroupChoice />}>
      <Gateways.Provider value={gateways.data?.data ?? []}>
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
      </Gateways.Provider>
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
  const gateway = useContext(Gateways).find(({ name }) => sender && name === place.node);
  return (
    <div class="place">
      {place.site && (
        <small>
          <Name text={place.site} />
        </small>
      )}
      <strong>{sender ? <GatewayLink name={place.node} /> : <Name text={place.node} />}</strong>
      {gateway && conditionOf(gateway).tone !== "good" && <GatewayState {...gateway} />}
    </div>
  );
}

function Wire({ hop: { links, shared } }: { hop: Hop }) {
  const [worst] = links;
  const { tone, title } = (isHealthy(worst) && DOUBTS[worst.verdict ?? ""]) || healthOf(worst);
  const rate = (shared ? t.sharedEventRate : t.eventRate)(formatNumber(sumOf(links, (link) => link.events_rate ?? 0)));
  const waiting = t.bytesWaiting(formatBytes(sumOf(links, (link) => link.waiting_bytes)));
  const drain = worst.drain_seconds ? t.drainsIn(drainOf(worst)) : worst.waiting_bytes > 0 && t.notDraining;
  const details = worst.stale
    ? [lastReportOf(worst), t.atThatTime(waiting)]
    : isHealthy(worst)
      ? [worst.events_rate === null ? lastReportOf(worst) : rate]
      : [worst.events_rate === null ? waiting : `${waiting} · ${rate}`, drain];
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
  const events = node.events_rate ?? node.events_in_rate ?? 0;
  const clients = !!node.connections || (node.broker && !node.routes);
  const load = [
    clients && t.nodeLoad(formatNumber(node.connections ?? 0), formatNumber(node.messages_in_rate ?? 0)),
    (events > 0 || !clients) && t.eventRate(formatNumber(events)),
  ];
  const severe = node.alarms?.some(({ severity }) => severity !== "warning");
  return (
    <li>
      <div class="heading">
        <strong>
          <Name text={node.node} />
        </strong>
        {node.state === "up" && severe ? <Badge tone="bad">{t.upWithAlarm}</Badge> : <NodeState state={node.state} />}
      </div>
      {(node.state === "up" ? load : [seen]).map((line) => line && <small>{line}</small>)}
    </li>
  );
}
