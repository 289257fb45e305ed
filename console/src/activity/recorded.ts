/** The last hour of each member, as the members record it. */

import { useQuery, type UseQueryResult } from "@tanstack/react-query";
import { api } from "../api/client";
import { hasCode } from "../api/error";
import { queryClient } from "../api/query";
import type { Schemas } from "../api/types";
import { nodeNow } from "./clock";

export const HOUR_MS = 3_600_000;
const POLL_MS = 5000;
/** The period that consecutive polls both request, so that a delayed request misses no reading. */
const OVERLAP_MS = 20_000;
const KEY = ["recorded history"];

type Counters = Schemas["ActivityCounters"];

export interface Reading extends Counters {
  /** The time on the clock of the node that serves the console. */
  timeMs: number;
  resources: Schemas["NodeResources"];
}

export interface RecordedMember {
  node: number;
  name: string;
  /** The reason why the last poll has no readings of this member. Those of earlier polls remain. */
  missing?: string | null;
  /** Invariant: ordered by time. */
  readings: Reading[];
}

export interface Recorded {
  timeMs: number;
  members: RecordedMember[];
}

function readingsOf(history: Schemas["NodeHistory"], nowMs: number): Reading[] {
  return history.readings.map(({ latency_counts: counts, ...reading }) => ({
    ...reading,
    timeMs: nowMs - (history.uptime_ms - reading.uptime_ms),
    latency: history.latency_bounds_seconds.map((le_seconds, bucket) => ({ le_seconds, count: counts[bucket] ?? 0 })),
  }));
}

function merge(previous: Recorded | undefined, response: Schemas["ActivityHistory"]): Recorded {
  const nowMs = response.time_ms;
  const members = response.members.map(({ node, name, missing, history }) => {
    const fresh = history ? readingsOf(history, nowMs) : [];
    const known = previous?.members.find((member) => member.node === node)?.readings ?? [];
    const earlier = known.filter(
      ({ timeMs, uptime_ms }) =>
        timeMs > nowMs - HOUR_MS && timeMs < (fresh[0]?.timeMs ?? nowMs) && uptime_ms !== fresh[0]?.uptime_ms,
    );
    return { node, name, missing, readings: [...earlier, ...fresh] };
  });
  return { timeMs: nowMs, members };
}

/** Reads the new readings, or the whole hour if a member responds that did not at the previous poll. */
async function poll(signal: AbortSignal): Promise<Recorded> {
  const read = (seconds?: number): Promise<Schemas["ActivityHistory"]> =>
    api.get("/v1/activity/history", { query: { seconds }, signal });
  const previous = queryClient.getQueryData<Recorded>(KEY);
  if (previous) {
    const recent = await read(Math.ceil((Math.abs(nodeNow() - previous.timeMs) + OVERLAP_MS) / 1000));
    const known = previous.members.filter(({ missing }) => !missing).map(({ node }) => node);
    if (recent.members.every(({ node, history }) => !history || known.includes(node))) {
      return merge(previous, recent);
    }
  }
  return merge(previous, await read());
}

export function useRecorded(): UseQueryResult<Recorded> {
  return useQuery({
    queryKey: KEY,
    queryFn: ({ signal }) => poll(signal),
    gcTime: HOUR_MS,
    refetchInterval: ({ state }) => !hasCode(state.error, "unauthenticated", "permission_denied") && POLL_MS,
  });
}
