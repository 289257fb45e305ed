/** Reads that several pages share. */

import type { UseQueryResult } from "@tanstack/react-query";
import { useApi } from "./query";
import type { Schemas } from "./types";

/** Polls the status of the node that serves the console. It needs no quorum. */
export function useStatus(): UseQueryResult<Schemas["StatusDetails"]> {
  return useApi("/v1/status", { timeoutMs: 5000 });
}

/** Polls the health of all members. It needs no quorum. */
export function useHealth(): UseQueryResult<Schemas["HealthReport"]> {
  return useApi("/v1/health", undefined, { pollMs: 3000 });
}

export function useAllChanges(): UseQueryResult<Schemas["AnyChangeList"]> {
  return useApi("/v1/changes/all");
}

export function useAccess(): UseQueryResult<Schemas["AccessInfo"]> {
  return useApi("/v1/access", undefined, { pollMs: 15_000 });
}

export function isInProgress(change: { stage: Schemas["Stage"] }): boolean {
  return ["preparing", "ready", "switched"].includes(change.stage);
}
