import { useState } from "preact/hooks";
import type { LogLevel, LogLine } from "../api/documents";
import { change, type ListPage } from "../api/request";
import { useResource } from "../api/resource";
import { Action } from "../components/dialog";
import { Filter, Search } from "../components/filters";
import { durationChoices, Select, type Choices } from "../components/form";
import { Card, Loaded } from "../components/layout";
import { PagedTable } from "../components/list";
import { NodePage, type AtNode } from "../components/nodes";
import { Prose } from "../components/prose";
import { Badge, type Tone } from "../components/values";
import { formatClock, formatDate } from "../format";
import { queryText, useAddress } from "../state/address";
import { t } from "../texts";

const LINES_MAX = "1000";
const LEVELS: Choices = ["debug", "info", "warn", "error"].map((level) => [level, level]);
const TONES: Record<string, Tone> = { warn: "warn", error: "bad", critical: "bad" };

export const LogsPage = () => <NodePage title={t.logs} hint={t.logsHint} view={Log} />;

function Log({ node }: AtNode) {
  const { level, search = "" } = useAddress().query;
  const [paused, setPaused] = useState(false);
  const lines = useResource<ListPage<LogLine>>(
    `/logs${queryText({ node, level, limit: LINES_MAX })}`,
    paused ? Infinity : undefined,
  );
  const levelPath = `/log/level${queryText({ node })}`;
  const written = useResource<LogLevel>(levelPath).data;
  const matches = ({ event, fields }: LogLine) => `${event} ${fields}`.toLowerCase().includes(search.toLowerCase());
  const controls = (
    <>
      <Search name="search" label={t.search} />
      <Filter name="level" label={t.level} choices={[["", t.allLevels], ...LEVELS]} />
      <button onClick={() => setPaused(!paused)}>{paused ? t.resume : t.pause}</button>
      <ChangeLevel path={levelPath} />
    </>
  );
  return (
    <Card title={t.lines} hint={written && t.writtenLevel(written.level)} actions={controls}>
      <Loaded from={lines}>
        {({ data }) => (
          <PagedTable
            rows={data.filter(matches).reverse()}
            identify={(row) => row.sequence}
            empty={t.noMatch}
            columns={[
              { title: t.time, cell: (row) => <code title={formatDate(row.at)}>{formatClock(row.at)}</code> },
              { title: t.level, cell: (row) => <Badge tone={TONES[row.level] ?? "neutral"}>{row.level}</Badge> },
              {
                title: t.message,
                kind: "prose",
                cell: (row) => (
                  <code>
                    {row.event}{" "}
                    <span class="hint">
                      <Prose text={row.fields} />
                    </span>
                  </code>
                ),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function ChangeLevel({ path }: { path: string }) {
  return (
    <Action
      label={t.changeLevel}
      effect={t.changeLevelEffect}
      run={(value) => change("PUT", path, { level: value("level"), duration_seconds: Number(value("seconds")) })}
      done={t.saved}
    >
      <div class="columns">
        <Select label={t.level} name="level" choices={LEVELS} />
        <Select label={t.duration} name="seconds" choices={durationChoices(600, 3600)} />
      </div>
    </Action>
  );
}
