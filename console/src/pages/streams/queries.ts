import { keepPreviousData, useQuery, type UseQueryResult } from "@tanstack/react-query";
import { useState } from "react";

import { api } from "../../api/client";
import { useConsistency } from "../../api/cluster";
import { hasCode } from "../../api/error";
import { useApi } from "../../api/query";
import type { Request, Schemas } from "../../api/types";
import { toSources, type Source } from "./source";

export const PAGE_RECORDS = 50;
const LIST_POLL_MS = 2000;
const TAIL_POLL_MS = 1000;
const RATE_WINDOW_MS = 10_000;

export function useSources(): UseQueryResult<Source[]> {
  const consistency = useConsistency();
  return useQuery({
    queryKey: ["streams and topics", consistency],
    queryFn: async ({ signal }) => {
      const [{ streams }, { topics }] = await Promise.all([
        api.get("/v1/streams", { query: { consistency }, signal }),
        api.get("/v1/topics", { signal }),
      ]);
      return toSources(streams, topics);
    },
    placeholderData: keepPreviousData,
    refetchInterval: ({ state }) => !isDenied(state.error) && LIST_POLL_MS,
  });
}

export function useGroups(filter: { name?: string; topic?: string } = {}): UseQueryResult<Schemas["GroupList"]> {
  return useApi("/v1/groups", { query: { ...filter, consistency: useConsistency() } });
}

/** A page of a partition. Without any field, it is the live end of the partition. */
export interface Position {
  from?: number;
  since?: number;
  before?: number;
}

export function isLive({ from, since, before }: Position): boolean {
  return (from ?? since ?? before) === undefined;
}

type PageQuery = Request<"get", "/v1/streams/{stream}/records">["query"];

export function readPage(
  source: Source,
  partition: number,
  query: PageQuery,
  signal: AbortSignal,
): Promise<Schemas["RecordPage"]> {
  return source.kind === "topic"
    ? api.get("/v1/topics/{topic}/partitions/{partition}/records", {
        path: { topic: source.name, partition },
        query,
        signal,
      })
    : api.get("/v1/streams/{stream}/records", { path: { stream: source.name }, query, signal });
}

/** Reads one page. The live page is polled, and has the same bounded size however fast the partition grows. */
export function useRecords(
  source: Source,
  partition: number,
  position: Position,
): UseQueryResult<Schemas["RecordPage"]> {
  const { from, since, before } = position;
  const last = (from ?? since) === undefined;
  const query = { from, since_ms: since, before, last, limit: PAGE_RECORDS, consistency: useConsistency() };
  const stream = source.partitions[partition]?.name;
  return useQuery({
    queryKey: ["records", stream, query],
    queryFn: ({ signal }) => readPage(source, partition, query, signal),
    placeholderData: (previous, previousQuery) => (previousQuery?.queryKey[1] === stream ? previous : undefined),
    // A cached live page would make the tail count the records of a pause as skipped.
    gcTime: 0,
    refetchOnWindowFocus: false,
    refetchInterval: ({ state }) => isLive(position) && !isDenied(state.error) && TAIL_POLL_MS,
  });
}

function isDenied(error: unknown): boolean {
  return hasCode(error, "unauthenticated", "permission_denied");
}

/** Counts the offsets that passed between two consecutive live pages. Pass `undefined` to restart the count. */
export function useSkipped(page: Schemas["RecordPage"] | undefined): number {
  const [seen, setSeen] = useState<{ next?: number; skipped: number }>({ skipped: 0 });
  if (seen.next !== page?.next) {
    const skipped = page && seen.next !== undefined ? seen.skipped + Math.max(0, page.from - seen.next) : 0;
    setSeen({ next: page?.next, skipped });
  }
  return seen.skipped;
}

/** Returns the records per second of some partitions, or `undefined` before the second poll. */
export type RateOf = (partitions: Schemas["StreamRecord"][]) => number | undefined;

/** Derives rates from the growth of the end offsets during the last few polls. */
export function useRates(query: UseQueryResult<Source[]>): RateOf {
  const [samples, setSamples] = useState<{ atMs: number; ends: Map<string, number> }[]>([]);
  const [oldest, newest, atMs] = [samples[0], samples.at(-1), query.dataUpdatedAt];
  if (query.data && !query.isPlaceholderData && newest?.atMs !== atMs) {
    const partitions = query.data.flatMap((source) => source.partitions);
    const ends = new Map(partitions.map(({ name, end }) => [name, end]));
    setSamples([...samples.filter((sample) => atMs - sample.atMs <= RATE_WINDOW_MS), { atMs, ends }]);
  }
  return (partitions) => {
    if (!oldest || !newest || newest.atMs - oldest.atMs < LIST_POLL_MS / 2) {
      return undefined;
    }
    const growth = partitions.map(({ name, end }) => Math.max(0, end - (oldest.ends.get(name) ?? end)));
    return (growth.reduce((sum, count) => sum + count, 0) * 1000) / (newest.atMs - oldest.atMs);
  };
}
