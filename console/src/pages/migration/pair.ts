/** The state of this cluster and one other, as far as it concerns migrations and takeovers between them. */

import { useQueries, type UseQueryResult } from "@tanstack/react-query";
import { api } from "../../api/client";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";

const POLL_MS = 2000;
const SWITCH_POLL_MS = 500;

export type Takeover = Schemas["TakeoverRecord"];

/** This cluster's own records. None of these routes is forwarded to a successor. */
export interface Local {
  status: Schemas["StatusDetails"];
  peers: Schemas["PeerCluster"][];
  migrations: Schemas["MigrationRecord"][];
  takeovers: Takeover[];
}

/** A migration into either cluster. */
export interface Copy {
  details: Schemas["MigrationDetails"];
  progress?: Schemas["MigrationProgress"];
  /** The times at which `details` and `progress` were received. */
  sampledAt: { details: number; progress: number };
  /** Whether this cluster receives the rows, and therefore controls the migration. */
  isIncoming: boolean;
}

export interface Pair {
  status: Schemas["StatusDetails"];
  peer: Schemas["PeerCluster"];
  remote: UseQueryResult<Schemas["PeerClusterState"]>;
  handover?: Schemas["HandoverRecord"];
  lineage?: Schemas["LineageRecord"];
  /** The running migrations, in both directions. */
  copies: Copy[];
  /** Whether a running migration into this cluster follows the other one, which a switch requires. */
  isFollowing: boolean;
  /** This cluster's takeovers from the other one, ordered by id. */
  takeovers: Takeover[];
  /** The other cluster's takeovers from this one. */
  remoteTakeovers: Takeover[];
  /** Whether this cluster has handed over to the other one. */
  isRetired: boolean;
  isPeerUnreachable: boolean;
}

export function isRunning({ stage }: { stage: Schemas["Stage"] }): boolean {
  return stage === "preparing" || stage === "ready";
}

export function isSuccessor({ addresses }: Schemas["PeerCluster"], status: Schemas["StatusDetails"]): boolean {
  return addresses.some((address) => status.served_at?.includes(address));
}

/** Returns the CLI flag that selects a cluster. Every command on these pages has it, because there are two. */
export function at(addresses: string[]): string[] {
  return ["--at", addresses.join(",")];
}

export function atThisCluster({ members }: Schemas["StatusDetails"]): string[] {
  return at(members.map((member) => member.http_address));
}

/** Polls the details of migrations into this cluster, and the progress of those that are running. */
export function useIncoming(records: Schemas["MigrationRecord"][]): Copy[] {
  const details = useQueries({
    queries: records.map(({ id, cluster, stage }) => ({
      queryKey: ["migration", cluster, id],
      queryFn: () => api.get("/v1/migrations/{migration}", { path: { migration: id } }),
      refetchInterval: isRunning({ stage }) ? POLL_MS : 5 * POLL_MS,
    })),
  });
  const progress = useQueries({
    queries: records.map(({ id, cluster, stage }) => ({
      queryKey: ["migration progress", cluster, id],
      queryFn: () => api.get("/v1/migrations/{migration}/progress", { path: { migration: id } }),
      refetchInterval: POLL_MS,
      enabled: isRunning({ stage }),
    })),
  });
  return details.flatMap(({ data, dataUpdatedAt }, position) => {
    const measured = progress[position];
    if (data === undefined) {
      return [];
    }
    return {
      details: data,
      progress: measured?.isSuccess && isRunning(data) ? measured.data : undefined,
      sampledAt: { details: dataUpdatedAt, progress: measured?.dataUpdatedAt ?? 0 },
      isIncoming: true,
    };
  });
}

export function usePair(local: Local, peer: Schemas["PeerCluster"]): Pair {
  const { cluster } = peer;
  const takeovers = local.takeovers.filter((takeover) => takeover.cluster === cluster);
  const lineage = useApi("/v1/handover/lineage").data;
  const isChanging = takeovers.some(isRunning) || ["requested", "running"].includes(lineage?.revert?.stage ?? "");
  const options = { pollMs: isChanging ? SWITCH_POLL_MS : POLL_MS };
  const serving = useApi("/v1/handover", undefined, options);
  const remote = useApi("/v1/handover/peers/{cluster}", { path: { cluster } }, options);
  const running = local.migrations.filter((migration) => migration.cluster === cluster && isRunning(migration));
  const incoming = useIncoming(running);
  // After a failed poll, the last response may describe a cluster that has since stopped serving.
  const handover = serving.isSuccess ? serving.data : undefined;
  const state = remote.isSuccess ? remote.data : undefined;
  const outgoing = (state?.migrations ?? []).map((details) => ({
    details,
    progress: state?.progress.find(({ migration }) => migration === details.id),
    sampledAt: { details: remote.dataUpdatedAt, progress: remote.dataUpdatedAt },
    isIncoming: false,
  }));
  return {
    status: local.status,
    peer,
    remote,
    handover,
    lineage,
    copies: [...incoming, ...outgoing],
    isFollowing: running.some((migration) => migration.follow),
    takeovers,
    remoteTakeovers: state?.takeovers ?? [],
    isRetired: handover
      ? handover.served_by === "another" && handover.other === cluster
      : isSuccessor(peer, local.status),
    isPeerUnreachable: state?.members.length === 0,
  };
}

export type Phase = "idle" | "copying" | "verifying" | "following" | "switching" | "switched" | "finalized";

export function phaseOf(pair: Pair): Phase {
  const takeovers = [...pair.takeovers, ...pair.remoteTakeovers];
  if (takeovers.some(isRunning) || pair.handover?.served_by === "undecided") {
    return "switching";
  }
  if (takeovers.some(({ stage }) => stage === "switched")) {
    return "switched";
  }
  // A reverse migration can outlive the finalization, while the source cluster is unreachable.
  const forward = pair.copies.map(({ details }) => details).filter((details) => details.reverse_since == null);
  if (forward.some(({ stage }) => stage === "preparing")) {
    return "copying";
  }
  if (forward.length > 0) {
    return forward.some(({ verdict }) => verdict && verdict.state !== "equal") ? "verifying" : "following";
  }
  if (takeovers.some(({ stage }) => stage === "finalized")) {
    return "finalized";
  }
  return pair.isRetired ? "switched" : "idle";
}
