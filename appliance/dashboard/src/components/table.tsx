import type { ComponentChildren } from "preact";
import { formatDate, formatNumber, NONE, printable } from "../format";
import { isAdministrator } from "../state/session";
import { t } from "../texts";
import { Empty } from "./layout";
import { Prose } from "./prose";
import { Name } from "./values";

export interface Column<Row> {
  title: string;
  cell: (row: Row) => ComponentChildren;
  /** Numbers align to the right; prose wraps. */
  kind?: "number" | "prose";
}

export interface TableProps<Row> {
  columns: Column<Row>[];
  /** Returns the values that identify a row, so that the focus stays in it when the order changes. */
  identify: (row: Row) => unknown;
  /** Returns the buttons of a row. Viewers do not get this column. */
  actions?: (row: Row) => ComponentChildren;
  empty: string;
}

export function nameColumn<Row>(title: string, value: (row: Row) => string | null | undefined): Column<Row> {
  return { title, cell: (row) => <Name text={value(row)} /> };
}

/** For a long name, which wraps. */
export function proseColumn<Row>(title: string, value: (row: Row) => string | undefined): Column<Row> {
  return { title, kind: "prose", cell: (row) => printable(value(row) || NONE) };
}

/** For a text that the node has written. */
export function causeColumn<Row>(title: string, value: (row: Row) => string | undefined): Column<Row> {
  return { title, kind: "prose", cell: (row) => <Prose text={value(row) || NONE} /> };
}

export function numberColumn<Row>(
  title: string,
  value: (row: Row) => number | null | undefined,
  format = formatNumber,
): Column<Row> {
  const show = (number?: number | null) => (typeof number === "number" ? format(number) : NONE);
  return { title, kind: "number", cell: (row) => show(value(row)) };
}

export function dateColumn<Row>(title: string, value: (row: Row) => string | number | null): Column<Row> {
  return { title, cell: (row) => formatDate(value(row)) };
}

export function expiryColumn<Row>(value: (row: Row) => string | null): Column<Row> {
  return { title: t.expires, cell: (row) => (value(row) ? formatDate(value(row)) : t.never) };
}

/** On a phone, each row becomes a block of labelled values. */
export function Table<Row>({ rows, columns, identify, actions, empty }: TableProps<Row> & { rows: Row[] }) {
  if (rows.length === 0) return <Empty text={empty} />;
  const buttons = isAdministrator() && actions;
  return (
    <div class="table" tabIndex={0}>
      <table>
        <thead>
          <tr>
            {columns.map(({ title, kind }) => (
              <th scope="col" class={kind}>
                {title}
              </th>
            ))}
            {buttons && (
              <th scope="col">
                <span class="unseen">{t.actions}</span>
              </th>
            )}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={JSON.stringify(identify(row))}>
              {columns.map(({ title, kind, cell }) => (
                <td class={kind} data-title={title}>
                  {cell(row)}
                </td>
              ))}
              {buttons && <td class="buttons">{buttons(row)}</td>}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
