/** Formatting of quantities for display. */

import { isRawNumber } from "../api/json";

const MISSING = "–";
const integers = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const compact = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

type Quantity = number | null | undefined;

/** Formats a count with thousands separators. An integer beyond 2^53 keeps all of its digits. */
export function formatCount(value: Quantity): string {
  const exact: unknown = value;
  if (isRawNumber(exact)) {
    return exact.rawJSON;
  }
  return value == null ? MISSING : integers.format(value);
}

/** Formats a rate or an estimate with three significant digits, such as `12.3K`. */
export function formatCompact(value: Quantity): string {
  return value == null ? MISSING : compact.format(value);
}

export function formatBytes(bytes: Quantity): string {
  if (typeof bytes !== "number") {
    return MISSING;
  }
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  const scaled = bytes / 1024 ** power;
  return `${scaled.toFixed(power > 0 && scaled < 100 ? 1 : 0)} ${units[power]}`;
}

/** Formats a duration with at most two units, such as `3 min 20 s`. */
export function formatDuration(ms: Quantity): string {
  if (typeof ms !== "number") {
    return MISSING;
  }
  if (ms < 999.5) {
    return `${Number(ms.toPrecision(ms < 100 ? 2 : 3))} ms`;
  }
  const seconds = Math.round(ms / 1000);
  const parts: [number, string][] = [
    [Math.floor(seconds / 86_400), "d"],
    [Math.floor(seconds / 3600) % 24, "h"],
    [Math.floor(seconds / 60) % 60, "min"],
    [seconds % 60, "s"],
  ];
  const first = parts.findIndex(([amount]) => amount > 0);
  const shown = parts.slice(first, first + 2).filter(([amount]) => amount > 0);
  return shown.map((part) => part.join(" ")).join(" ");
}

function pad(value: number): string {
  return String(value).padStart(2, "0");
}

/** Formats a time of day in the browser's time zone. */
export function formatClock(ms: number): string {
  const date = new Date(ms);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(pad).join(":");
}

/** Formats a date and time in the browser's time zone. A timestamp outside the range of `Date` is shown as a number. */
export function formatTime(ms: Quantity): string {
  if (typeof ms !== "number" || Number.isNaN(new Date(ms).getTime())) {
    return formatCount(ms);
  }
  const date = new Date(ms);
  return `${date.getFullYear()}-${pad(date.getMonth() + 1)}-${pad(date.getDate())} ${formatClock(ms)}`;
}

export function plural(count: number, noun: string, nouns = `${noun}s`): string {
  return `${formatCount(count)} ${count === 1 ? noun : nouns}`;
}

/** Capitalizes a message from the server, unless it starts with a name or a flag. */
export function sentence(text: string): string {
  return text.replace(/^[a-z](?=[a-z]*[ ,:]|[a-z]*$)/, (first) => first.toUpperCase());
}
