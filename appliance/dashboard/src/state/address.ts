// The address of a view is "#/page?name=value". It includes tab, node and filters, so a view can be sent as a link.
import { Store, useStore } from "./store";

export type Query = Record<string, string | undefined>;

/** Returns "?name=value" for the parameters that are not empty. */
export function queryText(query: Query): string {
  const pairs = Object.entries(query).flatMap(([name, value]) => (value ? `${name}=${encodeURIComponent(value)}` : []));
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

function readAddress(): { page: string; query: Query } {
  const [page, query] = location.hash.slice("#/".length).split("?");
  return { page: page || "overview", query: Object.fromEntries(new URLSearchParams(query)) };
}

const address = new Store(readAddress());
addEventListener("hashchange", () => address.set(readAddress()));

export const useAddress = () => useStore(address);
export const linkTo = (page: string, query: Query = {}) => `#/${page}${queryText(query)}`;

/** Changes parameters of the view without a new entry in the history of the browser. */
export function changeQuery(changes: Query) {
  const { page, query } = address.get();
  history.replaceState(null, "", linkTo(page, { ...query, ...changes }));
  address.set(readAddress());
}
