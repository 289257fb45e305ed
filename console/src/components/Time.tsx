import type { ReactNode } from "react";
import { useNow } from "../activity/clock";
import { formatDuration, formatTime } from "../format";

/** Shows a time as "5 min ago" or "in 3 d", measured by the node's clock. */
export function RelativeTime({ ms }: { ms: number }): ReactNode {
  const now = useNow();
  if (typeof ms !== "number" || Number.isNaN(new Date(ms).getTime())) {
    return formatTime(ms);
  }
  const distanceMs = ms - now;
  const largestUnit = formatDuration(Math.abs(distanceMs)).split(" ", 2).join(" ");
  const relative = distanceMs < 0 ? `${largestUnit} ago` : `in ${largestUnit}`;
  return (
    <time className="nowrap" dateTime={new Date(ms).toISOString()} title={formatTime(ms)}>
      {Math.abs(distanceMs) < 2000 ? "just now" : relative}
    </time>
  );
}
