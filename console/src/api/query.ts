/** Cached, polled reads. */

import { QueryClient, useQuery, type UseQueryResult } from "@tanstack/react-query";
import { api } from "./client";
import { hasCode } from "./error";
import type { Path, Reply, Request } from "./types";

const POLL_MS = 2000;

export const queryClient = new QueryClient({
  defaultOptions: {
    queries: {
      // The next poll is the retry. A node on this machine is reachable even if the browser considers itself offline.
      retry: false,
      networkMode: "always",
      gcTime: 30_000,
      // Structural sharing copies objects by assignment, which drops a `__proto__` key.
      structuralSharing: false,
    },
    mutations: { networkMode: "always", gcTime: 0 },
  },
});

interface PollOptions {
  /** The interval between requests, or false for a single request. Polling pauses while the tab is hidden. */
  pollMs?: number | false;
  enabled?: boolean;
}

/** Polls a GET route. After an error, `data` remains the last successful response. */
export function useApi<P extends Path<"get">>(
  template: P,
  request?: Request<"get", P>,
  { pollMs = POLL_MS, enabled = true }: PollOptions = {},
): UseQueryResult<Reply<"get", P>> {
  return useQuery({
    queryKey: [template, request],
    queryFn: ({ signal }) => api.get(template, { ...request, signal }),
    // The node records each rejected request, so do not repeat one.
    refetchInterval: ({ state }) => (hasCode(state.error, "unauthenticated", "permission_denied") ? false : pollMs),
    enabled,
  });
}

/** Repeats every read on the screen, to show the effect of a write. */
export function refresh(): void {
  void queryClient.invalidateQueries();
}
