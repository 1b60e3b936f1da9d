import { useState } from "preact/hooks";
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
import { Action, showToast } from "../../components/dialog";
import { Checkbox, type FormValues } from "../../components/form";
import { Card, Loaded, Notice } from "../../components/layout";
import { PagedTable } from "../../components/list";
import { causeColumn, dateColumn, nameColumn, numberColumn, proseColumn, Table } from "../../components/table";
import { Badge } from "../../components/values";
import { NONE } from "../../format";
import { queryText } from "../../state/address";
import { t } from "../../texts";
import { ChangePreview, listOf, reportOutcome, strandedTexts } from "./outcome";
import { TrialField, trialOf } from "./review";

const STATES = {
  applied: <Badge tone="neutral">{t.applied}</Badge>,
  current: <Badge tone="good">{t.inUse}</Badge>,
  pending: <Badge tone="warn">{t.pending}</Badge>,
  reverted: <Badge tone="neutral">{t.reverted}</Badge>,
  failed: <Badge tone="bad">{t.failed}</Badge>,
  behind: <Badge tone="warn">{t.behind}</Badge>,
  skipped: <Badge tone="warn">{t.skipped}</Badge>,
  replaced: <Badge tone="warn">{t.replacedByFile}</Badge>,
  unreachable: <Badge tone="bad">{t.unreachable}</Badge>,
};

/** Revision 0 is the configuration file alone. */
type Row = Pick<Revision, "revision" | "state" | "changed"> & Partial<Revision>;

const FILE_ALONE: Row = { revision: 0, state: "applied", changed: ["posthouse.toml"] };

export function Revisions({ current }: { current: Configuration }) {
  const inUse = (row: Row) => row.revision === current.revision;
  function stateOf(row: Row) {
    if (row.revision === current.replaced) return "replaced";
    return inUse(row) && row.state === "applied" ? "current" : row.state;
  }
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
              { title: t.state, cell: (row) => STATES[stateOf(row)] },
              dateColumn(t.time, (row) => row.applied_at ?? null),
              nameColumn(t.author, (row) => row.author),
              proseColumn(t.changedSettings, (row) => row.changed.join(", ")),
            ]}
            actions={(row) =>
              (!inUse(row) || !!current.replaced) && <Rollback revision={row.revision} current={current} />
            }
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
  const run = (value: FormValues) =>
    change<ConfigNodes>("POST", "/configs/rollback", {
      revision,
      base: current.revision,
      restore_credentials: !!value("restore"),
      ...trialOf(value),
    });
  return (
    <Action
      label={t.rollBack}
      subject={`${t.revision} ${revision}`}
      run={run}
      done={(outcome) => reportOutcome(outcome, t.applied)}
    >
      <Preview revision={revision} current={current} />
      <TrialField />
    </Action>
  );
}

function Preview({ revision, current }: RollbackProps) {
  const [restore, setRestore] = useState(false);
  const query = queryText({ restore_credentials: restore ? "true" : undefined });
  const plan = useResource<RevisionText>(`/configs/history/${revision}${query}`, Infinity);
  const kept = plan.data?.kept ?? [];
  return (
    <>
      <Loaded from={plan}>
        {({ text, changed }) => <ChangePreview before={current.text} after={text} changed={changed} />}
      </Loaded>
      {kept.length > 0 && <Notice tone="warn">{t.credentialsKept(listOf(kept))}</Notice>}
      {(kept.length > 0 || restore) && (
        <Checkbox
          name="restore"
          label={t.restoreCredentials}
          checked={restore}
          onChange={(event) => setRestore(event.currentTarget.checked)}
        />
      )}
    </>
  );
}

export function Rollout() {
  const resolve = (node: string, verb: string) => () =>
    change<ConfigNodes>("POST", escaped`/configs/nodes/${node}/${verb}`);
  const report =
    (name: string, success: string) =>
    ({ nodes }: ConfigNodes) =>
      showToast(nodes.some(({ node, state }) => node === name && state === "failed") ? t.failsAgain : success);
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
              causeColumn(t.error, (row) => [row.error, ...strandedTexts([row], "stranded")].join(" ").trim()),
            ]}
            actions={({ node, state }) =>
              state === "failed" && (
                <>
                  <Action
                    label={t.skip}
                    subject={node}
                    effect={t.skipEffect}
                    run={resolve(node, "skip")}
                    done={report(node, t.skipped)}
                  />
                  <Action
                    label={t.fastForward}
                    subject={node}
                    effect={t.fastForwardEffect}
                    run={resolve(node, "fast_forward")}
                    done={report(node, t.applied)}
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
