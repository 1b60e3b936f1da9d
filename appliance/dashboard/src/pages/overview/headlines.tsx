// The answers to the first two questions of an operator: which link is behind, and which client floods the broker.
import type { ComponentChildren } from "preact";
import type { Link, Overview } from "../../api/documents";
import { totalOf } from "../../api/overview";
import { ClientLink, Kick } from "../../components/client_actions";
import { Notice } from "../../components/layout";
import { Prose } from "../../components/prose";
import { Badge, Fact, Name, type Tone } from "../../components/values";
import {
  formatByteRate,
  formatBytes,
  formatNearTime,
  formatNumber,
  formatPercent,
  printable,
  sumOf,
} from "../../format";
import { t } from "../../texts";
import {
  drainOf,
  hasShortQueue,
  healthOf,
  isHealthy,
  isOfAbsentGateway,
  lagOf,
  lastReportOf,
  receiversOf,
} from "./link_health";

/** A client is marked if it sends at least this rate and this share of all messages. */
const FLOOD = { rate: 100, share: 0.5 };
const NAMES_MAX = 5;

interface HeadlineProps {
  title: string;
  tone: Tone;
  badge?: string;
  children: ComponentChildren;
}

function Headline({ title, tone, badge, children }: HeadlineProps) {
  return (
    <section class={`card headline ${tone}`} aria-label={title}>
      <div class="heading">
        <h2>{title}</h2>
        {badge && <Badge tone={tone}>{badge}</Badge>}
      </div>
      {children}
    </section>
  );
}

/** Names the links of this cluster without reports. Their lag is unknown, so the headline may be about another link. */
export function InterruptedLinks({ links }: { links: Link[] }) {
  const names = [
    ...new Set(
      links.filter(({ stale, member }) => stale && member).map((link) => `${link.node} → ${receiversOf(link)}`),
    ),
  ];
  if (names.length === 0) return null;
  const more = names.length > NAMES_MAX ? ` (+${names.length - NAMES_MAX})` : "";
  return <Notice tone="bad">{t.interrupted(printable(names.slice(0, NAMES_MAX).join("; ")) + more)}</Notice>;
}

/** `absent`: the gateways without contact. They lead the list of gateways, and "no link is behind" would be false. */
export function WorstLink({ overview, absent }: { overview: Overview; absent: number }) {
  const [link, ...others] = overview.links
    .filter((one) => !isHealthy(one) && !isOfAbsentGateway(one))
    .sort(
      (one, other) =>
        Number(hasShortQueue(one)) - Number(hasShortQueue(other)) || (other.lag_seconds ?? 0) - (one.lag_seconds ?? 0),
    );
  if (!link && (absent > 0 || overview.links.some((one) => one.events_rate === null))) return null;
  if (!link) return <HealthyLinks overview={overview} />;
  const { tone, title } = healthOf(link);
  const drained = link.drain_seconds && Date.parse(overview.at) + 1000 * (link.drain_seconds - link.age_seconds);
  const details = [
    `${t.site} ${link.site}`,
    `${t.route} ${link.route}`,
    link.stale && lastReportOf(link),
    link.cause,
    others.length > 0 && t.moreLinks(formatNumber(others.length)),
  ];
  return (
    <Headline title={link.lag_seconds ? t.worstLink : t.linkState} tone={tone} badge={title}>
      <p class="answer">
        <Name text={link.node} /> → <Name text={receiversOf(link)} />
        <small>
          <Prose text={details.filter(Boolean).join(" · ")} />
        </small>
      </p>
      <dl class="figures">
        <Fact label={t.behindBy}>
          <span class="toned">{lagOf(link)}</span>
        </Fact>
        <Fact label={link.stale ? t.waitingThen : t.waiting}>{formatBytes(link.waiting_bytes)}</Fact>
        <Fact label={t.timeToDrain}>{drainOf(link)}</Fact>
        {!!drained && <Fact label={t.caughtUpAt}>{formatNearTime(drained, overview.at)}</Fact>}
      </dl>
    </Headline>
  );
}

function HealthyLinks({ overview: { links, links_count } }: { overview: Overview }) {
  if (links.length === 0) {
    return (
      <Headline title={t.linkState} tone="neutral">
        <p class="answer">
          {t.noLinks}
          <small>{t.noLinksHint}</small>
        </p>
      </Headline>
    );
  }
  return (
    <Headline title={t.linkState} tone="good" badge={t.keepingUp}>
      <p class="answer">
        {t.noLinkBehind}
        <small>{t.allPrompt}</small>
      </p>
      <dl class="figures">
        <Fact label={t.links}>{formatNumber(links_count)}</Fact>
        <Fact label={t.waiting}>{formatBytes(sumOf(links, (link) => link.waiting_bytes))}</Fact>
      </dl>
    </Headline>
  );
}

export function BusiestClient({ overview }: { overview: Overview }) {
  const top = overview.top_clients.messages;
  const client = top[0];
  if (!client)
    return (
      <Headline title={t.busiestClient} tone="neutral">
        <p class="answer">
          {t.noTraffic}
          <small>{t.noPublishers}</small>
        </p>
      </Headline>
    );
  // Nodes and clients are measured over different intervals, so either sum can be the larger one.
  const all = Math.max(
    totalOf(overview.nodes, (node) => node.messages_in_rate),
    sumOf(top, (one) => one.messages_rate),
  );
  const share = client.messages_rate / all || 0;
  const floods = client.messages_rate >= FLOOD.rate && share >= FLOOD.share;
  return (
    <Headline title={t.busiestClient} tone={floods ? "warn" : "neutral"} badge={floods ? t.possibleFlood : undefined}>
      <div class="heading">
        <p class="answer">
          <ClientLink clientid={client.clientid} />
          <small>
            {client.ip_address} · {t.node} {client.node}
          </small>
        </p>
        <Kick clientid={client.clientid} />
      </div>
      <dl class="figures">
        <Fact label={t.messagesPerSecond}>
          <span class={floods ? "toned" : undefined}>{formatNumber(client.messages_rate)}</span>
        </Fact>
        <Fact label={t.share}>{formatPercent(share)}</Fact>
        <Fact label={t.dataRate}>{formatByteRate(client.bytes_rate)}</Fact>
      </dl>
    </Headline>
  );
}
