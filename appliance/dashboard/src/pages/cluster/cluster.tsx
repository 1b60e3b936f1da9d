import type { NodeSummary } from "../../api/overview";
import { useEachNode, useResource } from "../../api/resource";
import { useNodes } from "../../api/stream";
import { Card, Loaded, Notice, Page } from "../../components/layout";
import { PagedTable } from "../../components/list";
import { NodeState } from "../../components/nodes";
import { nameColumn, numberColumn, Table } from "../../components/table";
import { Badge, Name } from "../../components/values";
import { formatBytes, formatDuration, formatNumber, NONE, printable } from "../../format";
import { t } from "../../texts";
import { Invitations, Leave, MembershipActions } from "./membership";
import { Evacuate, Moves } from "./moves";
import { NODE_ROLES, type ClusterStatus, type Membership, type Peer, type Replica } from "./status";

export function ClusterPage() {
  const status = useResource<{ cluster?: ClusterStatus }>("/status");
  const cluster = status.data?.cluster;
  const membership = cluster?.membership;
  return (
    <Page title={t.cluster} hint={t.clusterHint} actions={membership && <MembershipActions {...membership} />}>
      <Loaded from={status}>
        {() => (
          <>
            {!cluster && <Notice tone="neutral">{t.noCluster}</Notice>}
            {membership?.cause && <Notice tone="warn">{printable(membership.cause)}</Notice>}
            <Nodes membership={membership} />
            <Moves />
            {cluster && <Peers />}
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
                <small>{printable(row.cause)}</small>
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

function PeerState({ state, in_sync }: Peer) {
  if (state !== "up") return <Badge tone="bad">{t.unreachable}</Badge>;
  return <SyncState inSync={in_sync} />;
}

const SyncState = ({ inSync }: { inSync: boolean }) => (
  <Badge tone={inSync ? "good" : "warn"}>{inSync ? t.inSync : t.behind}</Badge>
);

interface Direction {
  node: string;
  peer: Peer;
  replica?: Replica;
}

/** Shows each direction between two nodes, because a network can fail in one of them. */
function Peers() {
  const pairsOf = ({ node, peers, replicas }: ClusterStatus) =>
    peers.map((peer) => ({ node, peer, replica: replicas?.find((replica) => replica.node === peer.name) }));
  return (
    <Card title={t.replication} hint={t.replicationHint}>
      <Loaded from={useEachNode<{ cluster?: ClusterStatus }>("/status")}>
        {({ responses }) => (
          <PagedTable<Direction>
            rows={responses.flatMap(({ body }) => (body.cluster ? pairsOf(body.cluster) : []))}
            identify={(row) => [row.node, row.peer.name]}
            empty={t.noPeers}
            columns={[
              nameColumn(t.direction, (row) => `${row.node} → ${row.peer.name}`),
              { title: t.state, cell: (row) => <PeerState {...row.peer} /> },
              numberColumn(
                t.roundTrip,
                ({ peer }) => (peer.state === "up" ? peer.round_trip_seconds : null),
                (seconds) => `${formatNumber(1000 * seconds)} ms`,
              ),
              numberColumn(t.waiting, (row) => row.peer.spool_bytes, formatBytes),
              { title: t.replica, cell: ({ replica }) => (replica ? <SyncState inSync={replica.in_sync} /> : NONE) },
              numberColumn(t.replicaLag, (row) => row.replica?.lag_seconds, formatDuration),
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
