import { useLayoutEffect, useState } from "preact/hooks";
import { queryText, type Query } from "../state/address";
import { changeCount, messageOf, request, type ListPage } from "./request";

const REFRESH_MS = 3000;

export interface Resource<T> {
  data?: T;
  error?: string;
  /** True until the first response for the present path. Meanwhile, `data` is that of the previous path. */
  outdated: boolean;
}

/**
 * Reads a path, and again after each change and at an interval while the page is visible. The interval
 * begins with the response, so requests do not pile up at a slow node.
 */
export function useResource<T>(path: string, refreshMs = REFRESH_MS): Resource<T> {
  const [state, setState] = useState<{ path?: string; data?: T; error?: string }>({});

  useLayoutEffect(() => {
    const ended = new AbortController();
    let newest = 0;
    let timer: number | undefined;

    async function load(background: boolean) {
      clearTimeout(timer);
      const number = ++newest;
      const wanted = () => number === newest && !ended.signal.aborted;
      try {
        if (!(background && document.hidden)) {
          const data = await request<T>("GET", path, { background, signal: ended.signal });
          if (wanted()) setState({ path, data });
        }
      } catch (failure) {
        if (!wanted()) return;
        setState((last) => ({ path, data: last.path === path ? last.data : undefined, error: messageOf(failure) }));
      }
      if (wanted() && Number.isFinite(refreshMs)) timer = setTimeout(() => load(true), refreshMs);
    }

    void load(false);
    const unwatch = changeCount.watch(() => load(true));
    return () => {
      unwatch();
      ended.abort();
      clearTimeout(timer);
    };
  }, [path, refreshMs]);

  return { data: state.data, error: state.error, outdated: state.path !== path };
}

interface NodeResponse<T> {
  node: string;
  status: number;
  body: T;
}

/** Reads a path on each node. `missing` names the nodes that are away or have failed; 404 is no failure. */
export function useEachNode<T>(
  path: string,
  query: Query = {},
  refreshMs = REFRESH_MS,
): Resource<{ responses: NodeResponse<T>[]; missing: string[] }> {
  const { data: page, ...state } = useResource<ListPage<NodeResponse<T>>>(
    path + queryText({ ...query, node: "*" }),
    refreshMs,
  );
  if (!page) return state;
  const responses = page.data
    .filter(({ status }) => status === 200)
    .sort((one, other) => one.node.localeCompare(other.node));
  const failed = page.data.filter(({ status }) => status !== 200 && status !== 404).map(({ node }) => node);
  return { ...state, data: { responses, missing: [...(page.meta.unreachable ?? []), ...failed] } };
}
