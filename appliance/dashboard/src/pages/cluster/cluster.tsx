import type { Membership, NodeSummary, Status } from "../../api/documents";
import { useResource } from "../../api/resource";
import { useNodes } from "../../api/stream";
import { Card, Loaded, Notice, Page } from "../../components/layout";
import { NodeState } from "../../components/nodes";
import { Prose } from "../../components/prose";
import { nameColumn, numberColumn, Table } from "../../components/table";
import { Name } from "../../components/values";
import { formatDuration, NONE } from "../../format";
import { t } from "../../texts";
import { Invitations, Leave, MembershipActions } from "./membership";
import { Evacuate, Moves } from "./moves";
import { Replication } from "./replication";
import { NODE_ROLES } from "./status";

export function ClusterPage() {
  const status = useResource<Status>("/status");
  const cluster = status.data?.cluster;
  const membership = cluster?.membership;
  return (
    <Page title={t.cluster} hint={t.clusterHint} actions={membership && <MembershipActions {...membership} />}>
      <Loaded from={status}>
        {() => (
          <>
            {!cluster && <Notice tone="neutral">{t.noCluster}</Notice>}
            {membership?.cause && (
              <Notice tone="warn">
                <Prose text={membership.cause} />
              </Notice>
            )}
            <Nodes membership={membership} />
            <Moves />
            {cluster && <Replication />}
            {membership?.state === "member" && <Invitations {...membership} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}

const TRANSITIONS: Record<string, string> = { admitted: t.joining, learner: t.joining, removing: t.leaving };

function Nodes({ membership }: { membership?: Membership }) {
  const nodes = useNodes();
  const memberOf = (row: NodeSummary) => membership?.members.find(({ name }) => name === row.node);
  const ifPresent = (row: NodeSummary, value?: number) => (row.state === "away" ? null : value);
  function role(row: NodeSummary) {
    const member = memberOf(row);
    return member ? (
      <>
        {NODE_ROLES[member.role]}
        <small>{TRANSITIONS[member.state]}</small>
      </>
    ) : (
      NONE
    );
  }
  return (
    <Card title={t.nodes}>
      <Table<NodeSummary>
        rows={nodes}
        identify={(row) => row.node}
        empty={t.loading}
        columns={[
          {
            title: t.node,
            cell: (row) => (
              <>
                <strong>{row.node}</strong>
                <small>
                  <Name text={memberOf(row)?.address ?? row.site} />
                </small>
              </>
            ),
          },
          {
            title: t.state,
            cell: (row) => (
              <>
                <NodeState state={row.state} />
                <small>
                  <Prose text={row.cause} />
                </small>
              </>
            ),
          },
          { title: t.role, cell: role },
          nameColumn(t.version, (row) => row.version),
          numberColumn(t.uptime, (row) => ifPresent(row, row.uptime_seconds), formatDuration),
          numberColumn(t.connections, (row) => ifPresent(row, row.connections)),
          numberColumn(t.sessions, (row) => ifPresent(row, row.sessions)),
        ]}
        actions={(row) => (
          <>
            {row.state !== "away" && row.broker && <Evacuate node={row.node} />}
            {membership?.state === "member" && <Leave {...row} />}
          </>
        )}
      />
    </Card>
  );
}
