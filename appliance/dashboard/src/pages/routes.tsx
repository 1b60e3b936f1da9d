import type { DeadLetter, DeadLetterOutcome, Route, Status } from "../api/documents";
import { isBehind } from "../api/lag";
import { change } from "../api/request";
import { useResource } from "../api/resource";
import { useLive } from "../api/stream";
import { Action } from "../components/dialog";
import { Checkbox, type FormValues } from "../components/form";
import { Card, Page } from "../components/layout";
import { ListOfNodes } from "../components/list";
import { NodeFilter, type AtNode } from "../components/nodes";
import { causeColumn, dateColumn, nameColumn, numberColumn, proseColumn, Table } from "../components/table";
import { Badge } from "../components/values";
import { formatBytes, formatDuration } from "../format";
import { queryText, useAddress } from "../state/address";
import { t } from "../texts";
import { formatDrain, healthOf } from "./overview/link_health";

const LETTERS_MAX = 50;

export function RoutesPage() {
  return (
    <Page title={t.routes} hint={t.routesHint} actions={<NodeFilter all />}>
      <Routes />
      <DeadLetters />
      <UnreadFiles />
    </Page>
  );
}

/** An empty queue does not show that its upstream works. */
function RouteState(row: Route & AtNode) {
  const link = useLive().overview?.links.find(
    ({ node, route, upstream }) => node === row.node && route === row.route && upstream === row.target,
  );
  if (link && link.state !== "ready") return <Badge tone={healthOf(link).tone}>{healthOf(link).title}</Badge>;
  const behind = isBehind(row.oldest_unacked_seconds);
  return <Badge tone={behind ? "warn" : "good"}>{behind ? t.behind : t.keepingUp}</Badge>;
}

function Routes() {
  return (
    <Card title={t.targets} hint={t.lagHint}>
      <ListOfNodes<Route>
        path="/routes"
        limit={1000}
        identify={(row) => [row.node, row.route, row.target]}
        empty={t.noRoutes}
        columns={[
          nameColumn(t.route, (row) => row.route),
          nameColumn(t.target, (row) => row.target),
          nameColumn(t.node, (row) => row.node),
          { title: t.state, cell: (row) => <RouteState {...row} /> },
          numberColumn(t.waiting, (row) => row.waiting_bytes, formatBytes),
          numberColumn(t.lag, (row) => row.oldest_unacked_seconds, formatDuration),
          {
            title: t.timeToDrain,
            kind: "number",
            cell: (row) => formatDrain(row.drain_seconds, isBehind(row.oldest_unacked_seconds)),
          },
          numberColumn(t.delivered, (row) => row.delivered),
          numberColumn(t.dropped, (row) => row.dropped),
          numberColumn(t.rejected, (row) => row.dead_lettered - row.retried),
        ]}
      />
    </Card>
  );
}

/** Retries or drops the letter, or all letters of its route. Throws if the node has left a letter. */
async function settle(verb: "retry" | "drop", { id, route, node }: DeadLetter & AtNode, value: FormValues) {
  const selection = value("all") ? { route, all: true } : { route, ids: [id] };
  const outcome = await change<DeadLetterOutcome>(
    "POST",
    `/spool/dead-letters/${verb}${queryText({ node })}`,
    selection,
  );
  if (outcome.failed > 0) throw new Error(t.lettersFailed);
  if (outcome.no_target > 0) throw new Error(t.lettersWithoutTarget);
  if (outcome.fresh > 0) throw new Error(t.lettersTooNew);
}

function DeadLetters() {
  const all = <Checkbox name="all" label={t.allLetters} />;
  return (
    <Card title={t.deadLetters} hint={t.deadLettersHint}>
      <ListOfNodes<DeadLetter>
        path="/spool/dead-letters"
        limit={LETTERS_MAX}
        identify={(row) => row}
        empty={t.noDeadLetters}
        columns={[
          nameColumn(t.route, (row) => row.route),
          nameColumn(t.node, (row) => row.node),
          nameColumn(t.category, (row) => row.category),
          numberColumn(t.events, (row) => row.events),
          causeColumn(t.reason, (row) => row.reason),
          dateColumn(t.time, (row) => row.at_ms ?? null),
        ]}
        actions={(row) => (
          <>
            <Action
              label={t.retry}
              subject={row.id}
              effect={t.retryEffect}
              run={(value) => settle("retry", row, value)}
              done={t.requeued}
            >
              {all}
            </Action>
            <Action
              label={t.remove}
              subject={row.id}
              kind="danger"
              effect={t.dropEffect}
              run={(value) => settle("drop", row, value)}
              done={t.removed}
            >
              {all}
            </Action>
          </>
        )}
      />
    </Card>
  );
}

/** Those of the selected node, or else of the node that serves the page. */
function UnreadFiles() {
  const { node } = useAddress().query;
  const rows = useResource<Status>(`/status${queryText({ node })}`).data?.skipped_files;
  if (!rows?.length) return null;
  return (
    <Card title={t.unreadFiles} hint={t.unreadFilesHint}>
      <Table<(typeof rows)[number]>
        rows={rows}
        identify={(row) => row.path}
        empty={t.noMatch}
        columns={[proseColumn(t.file, (row) => row.path), causeColumn(t.reason, (row) => row.reason)]}
      />
    </Card>
  );
}
