import { t } from "../texts";
import { Store } from "./store";

export type Role = "administrator" | "viewer";

export interface Session {
  state: "setup" | "login" | "active";
  /** The node that serves this page. */
  node: string;
  /** False if the node accepts no password over this connection. */
  secure: boolean;
  username?: string;
  role?: Role;
  csrf_token?: string;
  /** Set by the page when an active session ends. */
  ended?: boolean;
}

export const ROLE_TITLES: Record<Role, string> = { viewer: t.viewer, administrator: t.administrator };

export const sessionStore = new Store<Session | null>(null);

/** Decides only which controls appear. The node checks each request. */
export const isAdministrator = () => sessionStore.get()?.role === "administrator";

export function forgetSession() {
  const session = sessionStore.get();
  if (session?.state === "active")
    sessionStore.set({ state: "login", node: session.node, secure: session.secure, ended: true });
}
