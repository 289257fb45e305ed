/** Reads that several pages share. */

import type { UseQueryResult } from "@tanstack/react-query";
import { queryClient, useApi } from "./query";
import type { Schemas } from "./types";

/** The header that stops a retired cluster from forwarding a request to its successor. */
export const HERE = { "Seachange-Here": "1" };

/** Polls the status of the node that serves the console. It needs no quorum. */
export function useStatus(): UseQueryResult<Schemas["StatusDetails"]> {
  return useApi("/v1/status", { timeoutMs: 5000 });
}

/** Polls the health of all members. It needs no quorum. */
export function useHealth(): UseQueryResult<Schemas["HealthReport"]> {
  return useApi("/v1/health", undefined, { pollMs: 3000 });
}

/** Returns whether another cluster has taken over from this one. */
export function useIsRetired(): boolean {
  return Boolean(useStatus().data?.served_at?.length);
}

/** Selects the node's local state while the cluster has no leader, because a linearizable read would fail. */
export function useConsistency(): Schemas["Consistency"] {
  const overview = useHealth().data?.overview;
  return overview && overview.leader == null ? "stale" : "linearizable";
}

/** Polls the changes of the serving cluster. At a retired cluster, those are its successor's, as its applications are. */
export function useAllChanges(): UseQueryResult<Schemas["AnyChangeList"]> {
  return useApi("/v1/changes/all");
}

/** Polls this cluster's changes, even if it is retired. */
export function useOwnChanges(): UseQueryResult<Schemas["AnyChangeList"]> {
  return useApi("/v1/changes/all", useIsRetired() ? { headers: HERE } : undefined);
}

export function useAccess(): UseQueryResult<Schemas["AccessInfo"]> {
  return useApi("/v1/access", undefined, { pollMs: 15_000 });
}

/** Returns the principal in the last successful response to `useAccess`. */
export function lastKnownUser(): string | undefined {
  return queryClient.getQueryData<Schemas["AccessInfo"]>(["/v1/access", undefined])?.you;
}

export function isInProgress(change: { stage: Schemas["Stage"] }): boolean {
  return ["preparing", "ready", "switched"].includes(change.stage);
}
