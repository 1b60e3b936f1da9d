import { useResource } from "../api/resource";
import { Search } from "../components/filters";
import { Card, Loaded, Notice } from "../components/layout";
import { PagedTable } from "../components/list";
import type { AtNode } from "../components/nodes";
import { dateColumn, nameColumn, numberColumn, proseColumn } from "../components/table";
import { Badge } from "../components/values";
import { formatNumber } from "../format";
import { queryText, useAddress } from "../state/address";
import { t } from "../texts";

const ROWS_MAX = 500;
const REFRESH_MS = 10_000;

const STATES = {
  missing: { tone: "bad", label: "eventsMissing" },
  unknown: { tone: "warn", label: "unknown" },
  on_the_way: { tone: "neutral", label: "eventsOnTheWay" },
  complete: { tone: "good", label: "eventsComplete" },
} as const;

interface Row {
  origin: string;
  origin_id: string;
  category: string;
  state: keyof typeof STATES;
  reason: string;
  taken: number | null;
  arrived: number;
  on_the_way: number;
  dropped: number;
  missing: number;
  drops: { node: string; policy: string; events: number }[];
  tally_at: string | null;
}

function details({ reason, drops }: Row): string {
  const dropped = drops.map(({ node, policy, events }) => `${node}: ${policy} (${formatNumber(events)})`);
  return [reason, ...dropped].filter(Boolean).join("; ");
}

/** The rows of `posthouse audit --path`. `of`: only those of this origin. */
export function PathAudit({ node, of }: AtNode & { of?: string }) {
  const { origin } = useAddress().query;
  const query = queryText({ node, origin: of ?? (origin && `*${origin}*`), limit: `${ROWS_MAX}` });
  const audit = useResource<{ count: number; data: Row[] }>(`/audit/path${query}`, REFRESH_MS);
  return (
    <Card title={t.pathAudit} hint={t.pathAuditHint} actions={!of && <Search name="origin" label={t.eventOrigin} />}>
      <Loaded from={audit}>
        {({ count, data }) => (
          <>
            {count > ROWS_MAX && <Notice tone="neutral">{t.firstRows(formatNumber(ROWS_MAX))}</Notice>}
            <PagedTable<Row>
              rows={data}
              identify={(row) => [row.origin_id, row.category]}
              empty={of ? t.noTally : t.noMatch}
              columns={[
                ...(of ? [] : [nameColumn<Row>(t.eventOrigin, (row) => row.origin)]),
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
                proseColumn(t.reason, details),
              ]}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
