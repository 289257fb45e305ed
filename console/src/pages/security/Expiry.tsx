import type { ReactNode } from "react";
import { useNow } from "../../activity/clock";
import { Badge, RelativeTime } from "../../components";

export const DAY_MS = 86_400_000;

/** Shows when a token or certificate expires, with a warning during its last `warningDays`. */
export function Expiry({ ms, warningDays }: { ms: number; warningDays: number }): ReactNode {
  const remainingMs = ms - useNow();
  return (
    <span className="nowrap">
      <RelativeTime ms={ms} /> {remainingMs <= 0 && <Badge tone="danger">Expired</Badge>}
      {remainingMs > 0 && remainingMs < warningDays * DAY_MS && <Badge tone="warning">Expires soon</Badge>}
    </span>
  );
}
