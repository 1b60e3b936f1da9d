import type { PathAuditReport, PathAuditRow } from "../api/documents";
import { useResource } from "../api/resource";
import { Search } from "../components/filters";
import { Card, Loaded, Notice } from "../components/layout";
import { PagedTable, Unreachable } from "../components/list";
import type { AtNode } from "../components/nodes";
import { causeColumn, nameColumn, numberColumn } from "../components/table";
import { MISSING_COLUMN, ON_THE_WAY_COLUMN, VERDICT_COLUMN } from "../components/verdict";
import { formatNumber } from "../format";
import { queryText, useAddress } from "../state/address";
import { t } from "../texts";

const ROWS_MAX = 500;
export const AUDIT_REFRESH_MS = 10_000;

/** Another member of the cluster may run the previous release, whose rows have no places. */
function details({ reason, waiting = [], drops }: PathAuditRow): string {
  const places = waiting.flatMap(({ node, events, dead_letters }) => [
    events > 0 && t.waitingAt(formatNumber(events), node),
    dead_letters > 0 && t.lettersAt(formatNumber(dead_letters), node),
  ]);
  const dropped = drops.map(({ node, policy, events }) => `${node}: ${policy} (${formatNumber(events)})`);
  return [reason, ...places, ...dropped].filter(Boolean).join("; ");
}

/** The rows of `posthouse audit --path`. `of`: only those of this origin. */
export function PathAudit({ node, of }: AtNode & { of?: string }) {
  const { origin } = useAddress().query;
  const query = queryText({ node, origin: of ?? (origin && `*${origin}*`), limit: `${ROWS_MAX}` });
  const audit = useResource<PathAuditReport>(`/audit/path${query}`, AUDIT_REFRESH_MS);
  return (
    <Card title={t.pathAudit} hint={t.pathAuditHint} actions={!of && <Search name="origin" label={t.eventOrigin} />}>
      <Loaded from={audit}>
        {({ count, data, unreachable }) => (
          <>
            <Unreachable nodes={unreachable} />
            {count > ROWS_MAX && <Notice tone="neutral">{t.firstRows(formatNumber(ROWS_MAX))}</Notice>}
            <PagedTable<PathAuditRow>
              rows={data}
              identify={(row) => [row.origin_id, row.category]}
              empty={of ? t.noTally : t.noMatch}
              columns={[
                ...(of ? [] : [nameColumn<PathAuditRow>(t.eventOrigin, (row) => row.origin)]),
                nameColumn(t.category, (row) => row.category),
                VERDICT_COLUMN,
                numberColumn(t.eventsTaken, (row) => row.taken),
                numberColumn(t.eventsArrived, (row) => row.arrived),
                ON_THE_WAY_COLUMN,
                numberColumn(t.dropped, (row) => row.dropped),
                MISSING_COLUMN,
                causeColumn(t.reason, details),
              ]}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
