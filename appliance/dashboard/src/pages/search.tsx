import { useResource } from "../api/resource";
import { Search } from "../components/filters";
import { Card, Loaded, Notice, Page } from "../components/layout";
import { PagedTable } from "../components/list";
import { Prose } from "../components/prose";
import { dateColumn, nameColumn, proseColumn } from "../components/table";
import { formatBase64, formatNumber, formatPayload } from "../format";
import { changeQuery, queryText, useAddress } from "../state/address";
import { isAdministrator } from "../state/session";
import { t } from "../texts";

const EVENTS_MAX = 1000;

/** A line of the response: an event if it has a category, or else a report. */
interface Line {
  category?: string;
  time?: string;
  event_time?: string;
  site?: string;
  node?: string;
  file?: string;
  topic?: string;
  fields?: Record<string, string | undefined>;
  payload?: string;
  payload_base64?: string;
  note?: string;
  error?: string;
  in?: string;
}

const timeOf = (event: Line) => event.event_time ?? event.time ?? null;
const sourceOf = ({ topic, fields = {}, file }: Line) =>
  topic ?? fields.pod ?? fields.container ?? fields.host ?? file ?? fields.peer;
const textOf = ({ payload, payload_base64 = "" }: Line) =>
  payload === undefined ? formatBase64(payload_base64) : formatPayload(new TextEncoder().encode(payload));

export function SearchPage() {
  return (
    <Page title={t.search} hint={t.searchHint}>
      {isAdministrator() ? <Selection /> : <Notice tone="warn">{t.searchForAdministrators}</Notice>}
    </Page>
  );
}

function Selection() {
  const { categories, origin, topic, match, since, until } = useAddress().query;
  const event_since = since || (until ? undefined : "15m");
  const query = { categories, origin, topic, match, event_since, event_until: until };
  const found = useResource<string>(
    `/search${queryText({ ...query, cluster: "true", limit: String(EVENTS_MAX) })}`,
    Infinity,
  );
  const controls = (
    <>
      <Search name="categories" label={t.category} />
      <Search name="origin" label={t.eventOrigin} />
      <Search name="topic" label={t.topicFilter} />
      <Search name="match" label={t.searchPattern} />
      <Moment name="since" label={t.searchFrom} />
      <Moment name="until" label={t.searchUntil} />
    </>
  );
  return (
    <Card title={t.events} actions={controls}>
      <Loaded from={found}>{(text) => <Found text={text} />}</Loaded>
    </Card>
  );
}

/** Shows local time. The address has UTC, so that a link means the same time for everyone. */
function Moment({ name, label }: { name: string; label: string }) {
  const time = new Date(useAddress().query[name] ?? "");
  const local = new Date(time.getTime() - time.getTimezoneOffset() * 60_000).toJSON() as string | null;
  return (
    <label>
      {label}{" "}
      <input
        type="datetime-local"
        value={local?.slice(0, "2027-01-05T09:00".length) ?? ""}
        onChange={({ currentTarget: { value } }) => changeQuery({ [name]: value && new Date(value).toISOString() })}
      />
    </label>
  );
}

function Found({ text }: { text: string }) {
  const lines = text.split("\n").flatMap((line, index) => (line ? { ...(JSON.parse(line) as Line), index } : []));
  const events = lines.filter((line) => line.category);
  const reports = new Set(
    lines.filter((line) => !line.category).map((line) => line.note ?? line.error ?? t.searchIncomplete),
  );
  if (events.length === EVENTS_MAX) reports.add(t.searchLimited(formatNumber(EVENTS_MAX)));
  return (
    <>
      {[...reports].map((report) => (
        <Notice key={report} tone="warn">
          <Prose text={report} />
        </Notice>
      ))}
      <PagedTable<Line & { index: number }>
        rows={events.sort((one, other) => Date.parse(timeOf(one) ?? "0") - Date.parse(timeOf(other) ?? "0"))}
        identify={(row) => row.index}
        empty={t.noMatch}
        columns={[
          dateColumn(t.time, timeOf),
          nameColumn(t.category, (row) => row.category),
          nameColumn(t.eventOrigin, (row) => row.node ?? row.site),
          nameColumn(t.searchSource, sourceOf),
          proseColumn(t.payload, textOf),
        ]}
      />
    </>
  );
}
