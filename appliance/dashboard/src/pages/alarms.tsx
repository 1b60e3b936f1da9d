import type { Alarm } from "../api/documents";
import { change, escaped } from "../api/request";
import { Action } from "../components/dialog";
import { Card, Page } from "../components/layout";
import { List } from "../components/list";
import { NodeFilter } from "../components/nodes";
import { Prose } from "../components/prose";
import { dateColumn, nameColumn, type Column } from "../components/table";
import { Badge } from "../components/values";
import { queryText, useAddress } from "../state/address";
import { t } from "../texts";

const SEVERITIES = { warning: t.warning, error: t.error, critical: t.critical };

/** The alarms whose end changes more than the list. */
const RESOLVE_EFFECTS: Record<string, string> = {
  cluster_spool_orphaned: t.resolveOrphansEffect,
  files_directory_replaced: t.resolveDirectoryEffect,
  events_unconfirmed: t.resolveUnconfirmedEffect,
};

const toneOf = ({ severity, until_at }: Alarm) => (until_at ? "neutral" : severity === "warning" ? "warn" : "bad");
const identify = (row: Alarm) => [row.node, row.code, row.about, row.since_at];

const COLUMNS: Column<Alarm>[] = [
  {
    title: t.alarm,
    kind: "prose",
    cell: (row) => (
      <>
        <strong>{row.code}</strong>
        <small>
          <Prose text={`${row.about}: ${row.text}`} />
        </small>
        {row.remedy && !row.until_at && (
          <small>
            <Prose text={`${t.remedy}: ${row.remedy}`} />
          </small>
        )}
      </>
    ),
  },
  { title: t.severity, cell: (row) => <Badge tone={toneOf(row)}>{SEVERITIES[row.severity]}</Badge> },
  nameColumn(t.node, (row) => row.node),
  dateColumn(t.since, (row) => row.since_at),
];

function Resolve({ code, about, node }: Alarm) {
  async function run() {
    const path = escaped`/alarms/${code}/resolve` + queryText({ about, node });
    const { resolved } = await change<{ resolved: number }>("POST", path);
    if (resolved === 0) throw new Error(t.notResolved);
  }
  return (
    <Action
      label={t.resolve}
      subject={`${code}, ${about}`}
      kind="danger"
      effect={RESOLVE_EFFECTS[code] ?? t.resolveEffect}
      run={run}
      done={t.resolved}
    />
  );
}

export function AlarmsPage() {
  const { node } = useAddress().query;
  const clear = (
    <Action
      label={t.clearHistory}
      kind="danger"
      effect={t.clearHistoryEffect}
      run={() => change("DELETE", `/alarms${queryText({ node })}`)}
      done={t.removed}
    />
  );
  return (
    <Page title={t.alarms} hint={t.alarmsHint} actions={<NodeFilter all />}>
      <Card title={t.active}>
        <List<Alarm>
          path="/alarms"
          query={{ node }}
          columns={COLUMNS}
          identify={identify}
          empty={t.noAlarms}
          actions={(row) => row.resolvable && <Resolve {...row} node={row.node ?? node} />}
        />
      </Card>
      <Card title={t.history} actions={clear}>
        <List<Alarm>
          path="/alarms"
          query={{ node, activated: "false" }}
          columns={[...COLUMNS, dateColumn(t.until, (row) => row.until_at)]}
          identify={identify}
          empty={t.noAlarmHistory}
        />
      </Card>
    </Page>
  );
}
