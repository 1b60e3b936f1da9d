import type { Rollout, RolloutPlace, Wave } from "../../api/documents";
import { change, escaped, type ListPage } from "../../api/request";
import { useResource } from "../../api/resource";
import { Action } from "../../components/dialog";
import { Search } from "../../components/filters";
import { GatewayLink } from "../../components/gateways";
import { Card, Loaded, Notice } from "../../components/layout";
import { List, PagedTable } from "../../components/list";
import { Prose } from "../../components/prose";
import { causeColumn, dateColumn, numberColumn, Table } from "../../components/table";
import { Badge, Bar, Name, type Tone } from "../../components/values";
import { formatNumber } from "../../format";
import { linkTo, useAddress } from "../../state/address";
import { t } from "../../texts";
import { Changes } from "./changes";

/** The states of rollouts, and the phases of their gateways. */
const STATES: Record<string, [string, Tone]> = {
  running: [t.running, "neutral"],
  paused: [t.paused, "warn"],
  stopped: [t.stopped, "bad"],
  finished: [t.finished, "good"],
  pending: [t.planPending, "neutral"],
  loading: [t.planLoading, "neutral"],
  waiting: [t.planWaiting, "neutral"],
  ready: [t.planWaiting, "neutral"],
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

const COUNT_COLUMNS = [
  numberColumn<Rollout | Wave>(t.underWay, (row) => row.under_way),
  numberColumn<Rollout | Wave>(t.planDone, (row) => row.done),
  numberColumn<Rollout | Wave>(t.failed, (row) => row.failed),
];

export function GroupLink({ group }: { group: string }) {
  return (
    <a href={linkTo("fleet", { tab: "rollouts", group })}>
      <Name text={group} />
    </a>
  );
}

export function Phase({ id }: { id: string }) {
  const [title, tone] = STATES[id] ?? [id, "neutral"];
  return <Badge tone={tone}>{title}</Badge>;
}

function RolloutState({ state, failed, rollback }: Rollout) {
  return (
    <>
      {state === "finished" && failed > 0 ? <Badge tone="warn">{t.finishedWithFailures}</Badge> : <Phase id={state} />}{" "}
      {rollback && <Badge tone="neutral">{t.rollback}</Badge>}
    </>
  );
}

function Control({ group, state }: Rollout) {
  if (state === "finished") return null;
  const [verb, label, effect] =
    state === "running" ? ["pause", t.pause, t.pauseRolloutEffect] : ["resume", t.resume, t.resumeRolloutEffect];
  return (
    <>
      {state !== "running" && (
        <Action
          label={t.withdraw}
          subject={group}
          effect={t.withdrawEffect}
          kind="danger"
          run={() => change("DELETE", escaped`/fleet/rollouts/${group}`)}
          done={t.removed}
        />
      )}
      <Action
        label={label}
        subject={group}
        effect={effect}
        run={() => change("POST", escaped`/fleet/rollouts/${group}/${verb}`)}
        done={t.saved}
      />
    </>
  );
}

function Waves({ rollout }: { rollout: Rollout }) {
  return (
    <Card title={t.wavesOf(rollout.group)} actions={<Control {...rollout} />}>
      {rollout.reason && (
        <Notice tone={rollout.state === "stopped" ? "bad" : "warn"} lasting>
          <Prose text={rollout.reason} />
        </Notice>
      )}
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
      <List<RolloutPlace>
        path={escaped`/fleet/rollouts/${group}/gateways`}
        query={{ search: useAddress().query.search }}
        identify={(row) => row.name}
        empty={t.noMatch}
        columns={[
          {
            title: t.gateway,
            cell: (row) => (row.reported_at ? <GatewayLink name={row.name} /> : <Name text={row.name} />),
          },
          { title: t.state, cell: (row) => <Phase id={row.phase} /> },
          numberColumn(t.wave, (row) => row.wave),
          dateColumn(t.time, (row) => row.reported_at),
          causeColumn(t.reason, (row) => row.detail),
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
                { title: t.group, cell: (row) => <GroupLink group={row.group} /> },
                { title: t.state, cell: (row) => <RolloutState {...row} /> },
                dateColumn(t.signed, (row) => row.signed_at),
                numberColumn(t.gateways, (row) => row.gateways),
                ...COUNT_COLUMNS,
              ]}
            />
          )}
        </Loaded>
      </Card>
      {shown && <Waves rollout={shown} />}
      {shown && <Changes key={`${shown.group} ${shown.serial} ${shown.state}`} rollout={shown} />}
      {shown && <Places group={shown.group} />}
    </>
  );
}
