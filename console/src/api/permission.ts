import { useQueries } from "@tanstack/react-query";
import { api } from "./client";

const POLL_MS = 15_000;

export interface Permission {
  /** False until the node has responded. */
  allowed: boolean;
  isPending: boolean;
  /** The explanation for the user, if the permission is missing. */
  reason?: string;
}

/** Asks the node whether the user has all of `rights`, which are written as grants, such as `change ledger`. */
export function usePermission(rights: string | string[]): Permission {
  const all = [rights].flat();
  const checks = useQueries({
    queries: all.map((right) => ({
      queryKey: ["permission", right],
      queryFn: () => api.get("/v1/access/allowed", { query: { right } }),
      staleTime: POLL_MS,
      refetchInterval: POLL_MS,
    })),
  });
  // If the check fails, as it does on an earlier release, the action stays enabled. The node enforces the permission.
  const missing = all.find((_right, position) => checks[position]?.data?.allowed === false);
  const isPending = checks.some((check) => !check.isFetched);
  const reason = missing === undefined ? undefined : `You lack the permission “${missing}”.`;
  return { allowed: !isPending && missing === undefined, isPending, reason };
}
