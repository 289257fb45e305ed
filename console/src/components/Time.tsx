import type { ReactNode } from "react";
import { useNow } from "../activity/clock";
import { formatDuration, formatTime } from "../format";

const UNITS_MS = [86_400_000, 3_600_000, 60_000];

/** Shows a time as "5 min ago" or "in 3 d", measured by the node's clock. */
export function RelativeTime({ ms }: { ms: number }): ReactNode {
  const now = useNow();
  if (typeof ms !== "number" || Number.isNaN(new Date(ms).getTime())) {
    return formatTime(ms);
  }
  const distanceMs = ms - now;
  const unitMs = UNITS_MS.find((unit) => Math.abs(distanceMs) >= unit) ?? 1000;
  const rounded = formatDuration(Math.round(Math.abs(distanceMs) / unitMs) * unitMs);
  const relative = distanceMs < 0 ? `${rounded} ago` : `in ${rounded}`;
  return (
    <time className="nowrap" dateTime={new Date(ms).toISOString()} title={formatTime(ms)}>
      {Math.abs(distanceMs) < 2000 ? "just now" : relative}
    </time>
  );
}
