import { printable } from "../format";
import { forgetSession, sessionStore, type Session } from "../state/session";
import { Store } from "../state/store";
import { t } from "../texts";
import type { PageMeta } from "./documents";
import { refusalText } from "./refusals";

export const API_BASE = "/api/v5";
const READ_TIMEOUT_MS = 20_000;
const CHANGE_TIMEOUT_MS = 120_000; // Longer than the node waits for a join or a leave.

export interface ListPage<Row> {
  data: Row[];
  meta: PageMeta;
}

/** Increases when data may have changed, so that open views read theirs again. */
export const changeCount = new Store(0);
export const noteChange = () => changeCount.set(changeCount.get() + 1);

export const messageOf = (failure: unknown) => printable(failure instanceof Error ? failure.message : String(failure));

/** A tag for templates of paths. It escapes each value, so that a name cannot select another resource. */
export function escaped(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw(parts, ...values.map(encodeURIComponent));
}

interface RequestOptions {
  body?: unknown;
  /** No action of the user has caused the request, so it does not extend the session. */
  background?: boolean;
  signal?: AbortSignal;
}

/** Returns the document of the response. Throws an error with a text for the user. */
export async function request<T>(method: string, path: string, options: RequestOptions = {}): Promise<T> {
  // A browser resolves the segments "." and "..", also if they are escaped.
  if (/\/\.\.?([/?]|$)/.test(path)) throw new Error(t.dotName);
  const { response, text } = await exchange(method, path, options).catch(() => {
    throw new Error(method === "GET" ? t.noResponse : t.outcomeUnknown);
  });
  const content = text && response.headers.get("Content-Type")?.includes("/json") ? JSON.parse(text) : text;
  if (response.ok) return content;
  if (response.status === 401) forgetSession();
  throw new Error(refusalText(response.status, content));
}

async function exchange(method: string, path: string, { body, background, signal }: RequestOptions) {
  const headers = new Headers();
  if (background) headers.set("X-Background", "1");
  if (body !== undefined) headers.set("Content-Type", "application/json");
  if (method !== "GET") headers.set("X-CSRF-Token", sessionStore.get()?.csrf_token ?? "");
  const timeout = AbortSignal.timeout(method === "GET" ? READ_TIMEOUT_MS : CHANGE_TIMEOUT_MS);
  const response = await fetch(API_BASE + path, {
    method,
    headers,
    body: JSON.stringify(body),
    signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
  });
  return { response, text: await response.text() };
}

/** Sends a change, and refreshes the open views, also after an error: its outcome may be unknown. */
export function change<T = void>(method: "POST" | "PUT" | "DELETE", path: string, body?: unknown): Promise<T> {
  return request<T>(method, path, { body }).finally(noteChange);
}

/** Reads the state of the session. If the node does not respond, the state stays. */
export function readSession(): Promise<void> {
  return request<Session>("GET", "/dashboard/session", { background: true }).then(
    (session) => sessionStore.set(session),
    () => {},
  );
}
