import { useContext, useLayoutEffect } from "preact/hooks";
import type { ListPage } from "../api/request";
import { useEachNode, useResource } from "../api/resource";
import { formatNumber } from "../format";
import { changeTrail, queryText, useAddress, type Query } from "../state/address";
import { t } from "../texts";
import { CardTitle, Loaded, Notice } from "./layout";
import { Table, type TableProps } from "./table";

const PAGE_ROWS = 50;

interface ListProps<Row> extends TableProps<Row> {
  path: string;
  query?: Query;
}

/** Returns the parameters that led to each page after the first, and a function that replaces them. */
function useTrail(): [Query[], (trail: Query[]) => void] {
  const card = useContext(CardTitle);
  return [useAddress().trails?.[card] ?? [], (trail) => changeTrail(card, trail)];
}

/** A list of the API. The browser has one page of it at a time, so its length does not matter. */
export function List<Row>({ path, query = {}, ...table }: ListProps<Row>) {
  const [trail, setTrail] = useTrail();
  const page = useResource<ListPage<Row>>(path + queryText({ ...query, limit: `${PAGE_ROWS}`, ...trail.at(-1) }));
  const emptied = trail.length > 0 && !page.outdated && page.data?.data.length === 0;
  useLayoutEffect(() => {
    if (emptied) setTrail(trail.slice(0, -1));
  });

  function turn(step: number) {
    if (page.outdated) return;
    const cursor = page.data?.meta.cursor;
    const next = cursor ? { cursor } : { page: `${trail.length + 2}` };
    setTrail(step > 0 ? [...trail, next] : trail.slice(0, -1));
  }

  return (
    <div aria-busy={page.outdated}>
      <Loaded from={page}>
        {({ data, meta }) => (
          <>
            <Unreachable nodes={meta.unreachable} />
            <Table rows={data} {...table} />
          </>
        )}
      </Loaded>
      <Pager index={trail.length} hasNext={page.data?.meta.hasnext ?? false} turn={turn} />
    </div>
  );
}

/** A table for rows that the browser has already, and that may be too many to render at once. */
export function PagedTable<Row>({ rows, ...table }: TableProps<Row> & { rows: Row[] }) {
  const [trail, setTrail] = useTrail();
  const last = Math.max(0, Math.ceil(rows.length / PAGE_ROWS) - 1);
  const index = Math.min(trail.length, last);
  return (
    <>
      <Table rows={rows.slice(index * PAGE_ROWS, (index + 1) * PAGE_ROWS)} {...table} />
      <Pager index={index} hasNext={index < last} turn={(step) => setTrail(Array<Query>(index + step).fill({}))} />
    </>
  );
}

function Pager({ index, hasNext, turn }: { index: number; hasNext: boolean; turn: (step: number) => void }) {
  if (index === 0 && !hasNext) return null;
  return (
    <footer class="controls pager">
      <span class="hint" role="status">
        {t.pageNumber(formatNumber(index + 1))}
      </span>
      <button disabled={index === 0} onClick={() => turn(-1)}>
        {t.previous}
      </button>
      <button disabled={!hasNext} onClick={() => turn(1)}>
        {t.next}
      </button>
    </footer>
  );
}

export function Unreachable({ nodes = [] }: { nodes?: string[] }) {
  if (nodes.length === 0) return null;
  return <Notice tone="warn">{t.incomplete(nodes.join(", "))}</Notice>;
}

/** A list that each node has for itself: the first `limit` rows of all nodes, or of the one that the address selects. */
export function ListOfNodes<Row>({
  path,
  limit,
  ...table
}: TableProps<Row & { node: string }> & { path: string; limit: number }) {
  const selected = useAddress().query.node;
  return (
    <Loaded from={useEachNode<ListPage<Row>>(path, { limit: `${limit}` })}>
      {({ responses, missing }) => {
        const pages = responses.filter(({ node }) => !selected || node === selected);
        return (
          <>
            <Unreachable nodes={missing} />
            {pages.some(({ body }) => body.meta.hasnext) && (
              <Notice tone="neutral">{t.firstRows(formatNumber(limit))}</Notice>
            )}
            <PagedTable
              rows={pages.flatMap(({ node, body }) => body.data.map((row) => ({ ...row, node })))}
              {...table}
            />
          </>
        );
      }}
    </Loaded>
  );
}
