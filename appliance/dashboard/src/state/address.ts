// The address of a view is "#/page?name=value". It includes tab, node and filters, so a view can be sent as a link.
// The pages of its lists are in the entry of the browser's history, so Back and a reload return to them.
import { Store, useStore } from "./store";

export type Query = Record<string, string | undefined>;

interface Entry {
  /** The address of the previous entry. */
  from?: string;
  /** For each list, the parameters that led to each page after the first. */
  trails?: Record<string, Query[]>;
}

/** Returns "?name=value" for the parameters that are not empty. */
export function queryText(query: Query): string {
  const pairs = Object.entries(query).flatMap(([name, value]) => (value ? `${name}=${encodeURIComponent(value)}` : []));
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

function parseAddress(hash: string): { page: string; query: Query } {
  const [page, query] = hash.slice("#/".length).split("?");
  return { page: page || "overview", query: Object.fromEntries(new URLSearchParams(query)) };
}

/** Only a new entry has no state yet, and gets `initial`. */
function readAddress(initial: Entry = {}) {
  if (!history.state) history.replaceState(initial, "");
  return { ...parseAddress(location.hash), ...(history.state as Entry) };
}

const address = new Store(readAddress());
addEventListener("hashchange", ({ oldURL }) => address.set(readAddress({ from: new URL(oldURL).hash })));

export const useAddress = () => useStore(address);
export const linkTo = (page: string, query: Query = {}) => `#/${page}${queryText(query)}`;

function replaceEntry(entry: Entry, link?: string) {
  history.replaceState(entry, "", link);
  address.set(readAddress());
}

/** Changes parameters of the view without a new entry in the history of the browser. Lists return to their first page. */
export function changeQuery(changes: Query) {
  const { page, query, from } = address.get();
  replaceEntry({ from }, linkTo(page, { ...query, ...changes }));
}

export function changeTrail(list: string, trail: Query[]) {
  const { from, trails } = address.get();
  replaceEntry({ from, trails: { ...trails, [list]: trail } });
}

/** Returns the address of the present page without `detail`, the parameter that selects one row of its list. */
export function listAddress(detail: string): string {
  const { page, query } = address.get();
  return linkTo(page, { ...query, [detail]: undefined });
}

/** Leaves the view of one row. If the user came from its list, that list returns with its filters and its page. */
export function returnToList(detail: string) {
  const { page, query, from } = address.get();
  if (!query[detail]) return;
  const before = parseAddress(from ?? "");
  if (before.page === page && !before.query[detail]) history.back();
  else location.hash = listAddress(detail);
}
