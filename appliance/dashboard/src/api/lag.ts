/** The limit of `status --check` and of the count of gateways that are behind (core/fleet/summary.h). */
const BEHIND_SECONDS = 60;

/** Decides the word "Behind" on all pages. */
export const isBehind = (lagSeconds: number | null) => (lagSeconds ?? 0) > BEHIND_SECONDS;
