import type { PathAuditReport, PathAuditRow } from "../api/documents";
import { useResource } from "../api/resource";
import { Search } from "../components/filters";
import { Card, Loaded, Notice } from "../components/layout";
import { PagedTable } from "../components/list";
import type { AtNode } from "../components/nodes";
import { causeColumn, dateColumn, nameColumn, numberColumn } from "../components/table";
import { Badge } from "../components/values";
import { formatNumber } from "../format";
import { queryText, useAddress } from "../state/address";
import { t } from "../texts";

const ROWS_MAX = 500;
const REFRESH_MS = 10_000;

const STATES = {
  missing: { tone: "bad", label: "eventsMissing" },
  unknown: { tone: "warn", label: "unknown" },
  stale: { tone: "warn", label: "noReport" },
  on_the_way: { tone: "neutral", label: "eventsOnTheWay" },
  complete: { tone: "good", label: "eventsComplete" },
} as const;

function details({ reason, drops }: PathAuditRow): string {
  const dropped = drops.map(({ node, policy, events }) => `${node}: ${policy} (${formatNumber(events)})`);
  return [reason, ...dropped].filter(Boolean).join("; ");
}

/** The rows of `posthouse audit --path`. `of`: only those of this origin. */
export function PathAudit({ node, of }: AtNode & { of?: string }) {
  const { origin } = useAddress().query;
  const query = queryText({ node, origin: of ?? (origin && `*${origin}*`), limit: `${ROWS_MAX}` });
  const audit = useResource<PathAuditReport>(`/audit/path${query}`, REFRESH_MS);
  return (
    <Card title={t.pathAudit} hint={t.pathAuditHint} actions={!of && <Search name="origin" label={t.eventOrigin} />}>
      <Loaded from={audit}>
        {({ count, data }) => (
          <>
            {count > ROWS_MAX && <Notice tone="neutral">{t.firstRows(formatNumber(ROWS_MAX))}</Notice>}
            <PagedTable<PathAuditRow>
              rows={data}
              identify={(row) => [row.origin_id, row.category]}
              empty={of ? t.noTally : t.noMatch}
              columns={[
                ...(of ? [] : [nameColumn<PathAuditRow>(t.eventOrigin, (row) => row.origin)]),
                nameColumn(t.category, (row) => row.category),
                {
                  title: t.state,
                  cell: ({ state }) => <Badge tone={STATES[state].tone}>{t[STATES[state].label]}</Badge>,
                },
                numberColumn(t.eventsTaken, (row) => row.taken),
                numberColumn(t.eventsArrived, (row) => row.arrived),
                numberColumn(t.eventsOnTheWay, (row) => row.on_the_way),
                numberColumn(t.dropped, (row) => row.dropped),
                numberColumn(t.eventsMissing, (row) => (row.state === "unknown" ? null : row.missing)),
                dateColumn(t.lastTally, (row) => row.tally_at),
                causeColumn(t.reason, details),
              ]}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
