import type {
  ConfigHistory,
  ConfigNodes,
  Configuration,
  NodeRevision,
  Revision,
  RevisionText,
} from "../../api/documents";
import { change, escaped } from "../../api/request";
import { useResource } from "../../api/resource";
import { Action } from "../../components/dialog";
import { Card, Loaded } from "../../components/layout";
import { PagedTable } from "../../components/list";
import { causeColumn, dateColumn, nameColumn, numberColumn, proseColumn, Table } from "../../components/table";
import { Badge } from "../../components/values";
import { NONE } from "../../format";
import { t } from "../../texts";
import { Difference } from "./difference";
import { TrialField, trialOf } from "./review";

const STATES = {
  applied: <Badge tone="neutral">{t.applied}</Badge>,
  current: <Badge tone="good">{t.inUse}</Badge>,
  pending: <Badge tone="warn">{t.pending}</Badge>,
  reverted: <Badge tone="neutral">{t.reverted}</Badge>,
  failed: <Badge tone="bad">{t.failed}</Badge>,
  behind: <Badge tone="warn">{t.behind}</Badge>,
  skipped: <Badge tone="warn">{t.skipped}</Badge>,
  unreachable: <Badge tone="bad">{t.unreachable}</Badge>,
};

/** Revision 0 is the configuration file alone. */
type Row = Pick<Revision, "revision" | "state" | "changed"> & Partial<Revision>;

const FILE_ALONE: Row = { revision: 0, state: "applied", changed: ["posthouse.toml"] };

export function Revisions({ current }: { current: Configuration }) {
  const inUse = (row: Row) => row.revision === current.revision;
  return (
    <Card title={t.history}>
      <Loaded from={useResource<ConfigHistory>("/configs/history")}>
        {({ data }) => (
          <PagedTable<Row>
            rows={[FILE_ALONE, ...data].reverse()}
            identify={(row) => row.revision}
            empty={NONE}
            columns={[
              nameColumn(t.revision, (row) => `${t.revision} ${row.revision}`),
              { title: t.state, cell: (row) => STATES[inUse(row) && row.state === "applied" ? "current" : row.state] },
              dateColumn(t.time, (row) => row.applied_at ?? null),
              nameColumn(t.author, (row) => row.author),
              proseColumn(t.changedSettings, (row) => row.changed.join(", ")),
            ]}
            actions={(row) => !inUse(row) && <Rollback revision={row.revision} current={current} />}
          />
        )}
      </Loaded>
    </Card>
  );
}

interface RollbackProps {
  revision: number;
  current: Configuration;
}

function Rollback({ revision, current }: RollbackProps) {
  return (
    <Action
      label={t.rollBack}
      subject={`${t.revision} ${revision}`}
      run={(value) => change("POST", "/configs/rollback", { revision, base: current.revision, ...trialOf(value) })}
      done={t.applied}
    >
      <Preview revision={revision} current={current} />
      <TrialField />
    </Action>
  );
}

function Preview({ revision, current }: RollbackProps) {
  return (
    <Loaded from={useResource<RevisionText>(`/configs/history/${revision}`, Infinity)}>
      {({ text }) => <Difference before={current.text} after={text} />}
    </Loaded>
  );
}

export function Rollout() {
  const resolve = (node: string, verb: string) => () => change("POST", escaped`/configs/nodes/${node}/${verb}`);
  return (
    <Card title={t.nodes} hint={t.rolloutHint}>
      <Loaded from={useResource<ConfigNodes>("/configs/nodes")}>
        {({ nodes }) => (
          <Table<NodeRevision>
            rows={nodes}
            identify={(row) => row.node}
            empty={NONE}
            columns={[
              nameColumn(t.node, (row) => row.node),
              { title: t.state, cell: (row) => STATES[row.state] },
              numberColumn(t.revision, (row) => (row.state === "unreachable" ? null : row.revision)),
              causeColumn(t.error, (row) => row.error),
            ]}
            actions={({ node, state }) =>
              state === "failed" && (
                <>
                  <Action
                    label={t.skip}
                    subject={node}
                    effect={t.skipEffect}
                    run={resolve(node, "skip")}
                    done={t.skipped}
                  />
                  <Action
                    label={t.fastForward}
                    subject={node}
                    effect={t.fastForwardEffect}
                    run={resolve(node, "fast_forward")}
                    done={t.applied}
                  />
                </>
              )
            }
          />
        )}
      </Loaded>
    </Card>
  );
}
