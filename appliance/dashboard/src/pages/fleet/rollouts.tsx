import { change, escaped, type ListPage } from "../../api/request";
import { useResource } from "../../api/resource";
import { Action } from "../../components/dialog";
import { Search } from "../../components/filters";
import { Card, Loaded, Notice } from "../../components/layout";
import { List, PagedTable } from "../../components/list";
import { dateColumn, nameColumn, numberColumn, proseColumn, Table } from "../../components/table";
import { Badge, Bar, Name, type Tone } from "../../components/values";
import { formatNumber, printable } from "../../format";
import { linkTo, useAddress } from "../../state/address";
import { t } from "../../texts";

/** The states of rollouts, and the phases of their gateways. */
const STATES: Record<string, [string, Tone]> = {
  running: [t.running, "neutral"],
  paused: [t.paused, "warn"],
  stopped: [t.stopped, "bad"],
  finished: [t.finished, "good"],
  pending: [t.planPending, "neutral"],
  loading: [t.planLoading, "neutral"],
  waiting: [t.planWaiting, "neutral"],
  applying: [t.planApplying, "neutral"],
  soaking: [t.planSoaking, "neutral"],
  done: [t.planDone, "good"],
  edited: [t.planEdited, "warn"],
  absent: [t.planAbsent, "warn"],
  refused: [t.planRefused, "bad"],
  reverted: [t.reverted, "bad"],
  rolled_back: [t.planRolledBack, "bad"],
  alarmed: [t.withAlarm, "bad"],
  lost: [t.planLost, "bad"],
};

interface Counts {
  under_way: number;
  done: number;
  failed: number;
}

interface Rollout extends Counts {
  group: string;
  state: string;
  reason: string;
  signed_at: string;
  gateways: number;
  wave: number;
  waves: (Counts & { places: number })[];
}

interface Place {
  name: string;
  phase: string;
  wave: number | null;
  reported_at: string | null;
  detail: string;
}

const COUNT_COLUMNS = [
  numberColumn<Counts>(t.underWay, (row) => row.under_way),
  numberColumn<Counts>(t.planDone, (row) => row.done),
  numberColumn<Counts>(t.failed, (row) => row.failed),
];

function State({ id }: { id: string }) {
  const [title, tone] = STATES[id] ?? [id, "neutral"];
  return <Badge tone={tone}>{title}</Badge>;
}

function Control({ group, state }: Rollout) {
  if (state === "finished") return null;
  const [verb, label, effect] =
    state === "running" ? ["pause", t.pause, t.pauseRolloutEffect] : ["resume", t.resume, t.resumeRolloutEffect];
  return (
    <Action
      label={label}
      subject={group}
      effect={effect}
      run={() => change("POST", escaped`/fleet/rollouts/${group}/${verb}`)}
      done={t.saved}
    />
  );
}

function Waves({ rollout }: { rollout: Rollout }) {
  return (
    <Card title={t.wavesOf(rollout.group)} actions={<Control {...rollout} />}>
      {rollout.reason && <Notice tone="warn">{printable(rollout.reason)}</Notice>}
      <Table
        rows={rollout.waves.map((wave, index) => ({ ...wave, number: index + 1 }))}
        identify={(row) => row.number}
        empty=""
        columns={[
          { title: t.wave, cell: (row) => formatNumber(row.number) },
          {
            title: t.progress,
            cell: (row) =>
              row.number > rollout.wave ? (
                t.notOpen
              ) : (
                <Bar share={(row.done + row.failed) / row.places} tone={row.failed ? "bad" : "good"} />
              ),
          },
          numberColumn(t.places, (row: Rollout["waves"][number]) => row.places),
          ...COUNT_COLUMNS,
        ]}
      />
    </Card>
  );
}

function Places({ group }: { group: string }) {
  return (
    <Card title={t.gateways} actions={<Search name="search" label={t.name} />}>
      <List<Place>
        path={escaped`/fleet/rollouts/${group}/gateways`}
        query={{ search: useAddress().query.search }}
        identify={(row) => row.name}
        empty={t.noMatch}
        columns={[
          nameColumn(t.gateway, (row) => row.name),
          { title: t.state, cell: (row) => <State id={row.phase} /> },
          numberColumn(t.wave, (row) => row.wave),
          dateColumn(t.time, (row) => row.reported_at),
          proseColumn(t.reason, (row) => row.detail),
        ]}
      />
    </Card>
  );
}

/** Lists all groups, and shows the waves of the selected one, or else of the first one that has stopped. */
export function Rollouts() {
  const { group } = useAddress().query;
  const list = useResource<ListPage<Rollout>>("/fleet/rollouts");
  const rows = list.data?.data ?? [];
  const shown = rows.find((row) => row.group === group) ?? rows.find((row) => row.state === "stopped") ?? rows[0];
  return (
    <>
      <Card title={t.rollouts} hint={t.fleetRolloutsHint}>
        <Loaded from={list}>
          {({ data }) => (
            <PagedTable<Rollout>
              rows={data}
              identify={(row) => row.group}
              empty={t.noRollouts}
              columns={[
                {
                  title: t.group,
                  cell: (row) => (
                    <a href={linkTo("fleet", { tab: "rollouts", group: row.group })}>
                      <Name text={row.group} />
                    </a>
                  ),
                },
                { title: t.state, cell: (row) => <State id={row.state} /> },
                dateColumn(t.signed, (row) => row.signed_at),
                numberColumn(t.gateways, (row) => row.gateways),
                ...COUNT_COLUMNS,
              ]}
            />
          )}
        </Loaded>
      </Card>
      {shown && <Waves rollout={shown} />}
      {shown && <Places group={shown.group} />}
    </>
  );
}
