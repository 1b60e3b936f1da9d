/** A change that the nodes take back unless it is confirmed. */
export interface Pending {
  revision: number;
  confirm_until: string;
}

export interface Configuration {
  text: string;
  revision: number;
  shared: boolean;
  pending: Pending | null;
}

interface Diagnostic {
  severity: "error" | "warning" | "note";
  line: number;
  message: string;
  hint?: string;
}

export interface Verdict {
  valid: boolean;
  diagnostics: Diagnostic[];
}

/** An edited text, and the configuration that it began with. The node refuses it if that one is no longer the newest. */
export interface Draft {
  text: string;
  base: Configuration;
}
