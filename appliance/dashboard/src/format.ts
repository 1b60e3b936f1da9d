import { language } from "./state/preferences";
import { t } from "./texts";

export const NONE = "–";

const whole = new Intl.NumberFormat(language, { maximumFractionDigits: 0 });
const tenths = new Intl.NumberFormat(language, { maximumFractionDigits: 1 });
const clock = new Intl.DateTimeFormat(language, { timeStyle: "medium", hourCycle: "h23" });
const minutes = new Intl.DateTimeFormat(language, { timeStyle: "short", hourCycle: "h23" });
const day = new Intl.DateTimeFormat(language, { dateStyle: "medium" });
const calendar = new Intl.DateTimeFormat(language, { dateStyle: "medium", timeStyle: "short", hourCycle: "h23" });
const exact = new Intl.DateTimeFormat(language, { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" });

/** The zone of all times on the pages: that of the browser. */
export const TIME_ZONE = clock.resolvedOptions().timeZone;

/** A rate of one event a minute must not look like none. */
export const formatNumber = (value: number) =>
  value > 0 && value < 0.05 ? "< 0.1" : (value < 10 ? tenths : whole).format(value);
export const formatCompact = new Intl.NumberFormat(language, { notation: "compact" }).format;
export const formatPercent = (share: number) => `${whole.format(100 * share)}%`;
export const formatByteRate = (bytes: number) => `${formatBytes(bytes)}/s`;
export const formatClock = (time: string | number) => formatWith(clock, time);
export const formatMinute = (time: number) => formatWith(minutes, time);
export const formatDate = (time?: string | number | null) => (time ? formatWith(calendar, time) : NONE);
export const formatDay = (time: string | null) => (time ? formatWith(day, time) : NONE);

/** Replaces the times in a text of the node, which are in UTC. */
export const withLocalTimes = (text: string) =>
  text.replace(/\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g, (time) => formatWith(exact, time));

function formatWith(format: Intl.DateTimeFormat, time: string | number): string {
  const date = new Date(time);
  return Number.isNaN(date.getTime()) ? NONE : format.format(date);
}

export function formatBytes(bytes: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  return `${formatNumber(Math.round(bytes) / 1024 ** power)} ${units[power]}`;
}

/** Returns the two most significant units, such as "2 h 5 min". */
export function formatDuration(seconds: number): string {
  const total = Math.max(0, Math.round(seconds));
  const parts = [
    { count: Math.floor(total / 86400), unit: t.days },
    { count: Math.floor(total / 3600) % 24, unit: t.hours },
    { count: Math.floor(total / 60) % 60, unit: t.minutes },
    { count: total % 60, unit: t.seconds },
  ];
  const first = parts.findIndex(({ count }) => count > 0);
  if (first < 0) return t.seconds(seconds > 0 ? "< 1" : "0");
  return parts
    .slice(first, first + 2)
    .filter(({ count }) => count > 0)
    .map(({ count, unit }) => unit(whole.format(count)))
    .join(" ");
}

/** Replaces invisible characters with their codes, so that a name cannot reverse or hide the text around it. */
export function printable(text: string): string {
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (found) => `\\u{${found.codePointAt(0)?.toString(16)}}`);
}

const PAYLOAD_BYTES_MAX = 4096;

/** Returns the beginning of a payload as text, or as hexadecimal digits if it is not UTF-8. */
export function formatPayload(payload: Uint8Array): string {
  const shown = payload.subarray(0, PAYLOAD_BYTES_MAX);
  const cut = shown.length < payload.length;
  let text;
  try {
    text = new TextDecoder("utf-8", { fatal: true }).decode(shown, { stream: cut }).replace(/[^\n\t]+/g, printable);
  } catch {
    text = Array.from(shown, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
  }
  return cut ? `${text} …` : text;
}

export const sumOf = <T>(rows: T[], value: (row: T) => number) => rows.reduce((sum, row) => sum + value(row), 0);

export const formatBase64 = (payload: string) =>
  formatPayload(Uint8Array.from(atob(payload), (byte) => byte.charCodeAt(0)));

/** Returns hour and minute, with the date if it is not that of `now`. */
export function formatNearTime(time: number, now: string): string {
  return formatWith(new Date(time).toDateString() === new Date(now).toDateString() ? minutes : calendar, time);
}
