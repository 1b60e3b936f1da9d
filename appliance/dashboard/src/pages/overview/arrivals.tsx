import type { OriginVerdict, PathAuditReport } from "../../api/documents";
import { useResource } from "../../api/resource";
import { Card, Loaded } from "../../components/layout";
import { Unreachable } from "../../components/list";
import { causeColumn, Table } from "../../components/table";
import { Name } from "../../components/values";
import { MISSING_COLUMN, ON_THE_WAY_COLUMN, VERDICT_COLUMN, VerdictBadge } from "../../components/verdict";
import { formatNumber } from "../../format";
import { linkTo } from "../../state/address";
import { t } from "../../texts";
import { AUDIT_REFRESH_MS } from "../path_audit";

const ORIGINS_MAX = 3;

/** The verdict for all events that end here, with the worst origins. It is absent if no other node sends any. */
export function Arrivals() {
  const audit = useResource<PathAuditReport>(`/audit/path?limit=${ORIGINS_MAX}`, AUDIT_REFRESH_MS);
  if (!audit.data?.count) return null;
  const count = audit.data.origins_count;
  return (
    <Card
      title={t.arrivals}
      hint={count > ORIGINS_MAX ? t.worstOf(formatNumber(ORIGINS_MAX), formatNumber(count)) : undefined}
      actions={!audit.error && <VerdictBadge {...audit.data} />}
    >
      <Loaded from={audit}>
        {({ origins, unreachable }) => (
          <>
            <Unreachable nodes={unreachable} />
            <Table<OriginVerdict>
              rows={origins}
              identify={(row) => row.origin_id}
              empty={t.noTally}
              columns={[
                {
                  title: t.eventOrigin,
                  cell: ({ origin }) => (
                    <a href={linkTo("receiver", { origin })}>
                      <Name text={origin} />
                    </a>
                  ),
                },
                VERDICT_COLUMN,
                ON_THE_WAY_COLUMN,
                MISSING_COLUMN,
                causeColumn(t.reason, (row) => row.reason),
              ]}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
