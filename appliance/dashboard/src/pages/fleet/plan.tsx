// The desired state of one gateway, and how its reported state differs.
import type { Difference, Gateway } from "../../api/documents";
import { Card } from "../../components/layout";
import { Prose } from "../../components/prose";
import { dateColumn, Table } from "../../components/table";
import { Badge, Fact } from "../../components/values";
import { formatDate, NONE } from "../../format";
import { t } from "../../texts";
import { GroupLink, Phase } from "./rollouts";

export function Plan({ gateway: { group, plan } }: { gateway: Gateway }) {
  return (
    <Card title={t.plan}>
      <dl class="facts padded">
        <Fact label={t.group}>{group ? <GroupLink group={group} /> : NONE}</Fact>
        <Fact label={t.state}>{plan ? <Phase id={plan.phase} /> : t.noPlan}</Fact>
        {plan && <Fact label={t.signed}>{formatDate(plan.signed_at)}</Fact>}
      </dl>
      {plan?.detail && (
        <p class="padded cause">
          <Prose text={plan.detail} />
        </p>
      )}
    </Card>
  );
}

export function Differences({ gateway: { differences, state, plan } }: { gateway: Gateway }) {
  const none = plan && plan.phase !== "done" ? t.noFurtherDifferences : t.noDifferences;
  return (
    <Card title={t.differences} hint={t.differencesHint}>
      <Table<Difference>
        rows={differences}
        identify={(row) => row.kind}
        empty={state === "online" ? none : t.noDifferencesThen}
        columns={[
          {
            title: t.kind,
            kind: "prose",
            cell: (row) => (
              <>
                <strong>{row.kind}</strong>
                <small>
                  <Prose text={row.text} />
                </small>
                {row.remedy && (
                  <small>
                    <Prose text={`${t.remedy}: ${row.remedy}`} />
                  </small>
                )}
              </>
            ),
          },
          {
            title: t.state,
            cell: ({ lasting }) => (
              <Badge tone={lasting ? "warn" : "neutral"}>{lasting ? t.lasting : t.planPending}</Badge>
            ),
          },
          dateColumn(t.since, (row) => row.since_at),
        ]}
      />
    </Card>
  );
}
