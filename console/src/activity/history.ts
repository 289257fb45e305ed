/** The live activity of the cluster, which the console samples every second while it is open. */

import { useEffect, useRef, useSyncExternalStore } from "react";
import { useStatus } from "../api/cluster";
import { useApi } from "../api/query";
import { Store } from "../api/store";
import type { Schemas } from "../api/types";
import { setNodeTime } from "./clock";
import { intervalsOf, sampleOf, type Sample } from "./sample";

export const HISTORY_MS = 5 * 60_000;
const POLL_MS = 1000;
/** The longest interval that is drawn. A longer one, as after the tab was hidden, leaves a gap in the charts. */
const INTERVAL_MAX_MS = 10_000;

export interface Marker {
  timeMs: number;
  label: string;
  kind: "switch" | "revert" | "election";
}

export interface History {
  /** Invariant: ordered by time. */
  samples: (Sample & { members: Map<number, Sample> })[];
  elections: Marker[];
  error: Error | null;
}

const history = new Store<History>({ samples: [], elections: [], error: null });

export function useHistory(): History {
  return useSyncExternalStore(history.subscribe, history.get);
}

interface Observed {
  activity?: Schemas["Activity"];
  term?: number;
}

/** Polls the members' counters, and records them with the elections that the node reports. */
export function useHistoryRecorder(): void {
  const { data: activity, error } = useApi("/v1/activity", undefined, { pollMs: POLL_MS });
  const status = useStatus().data;
  const [leader, term] = [status?.leader, status?.term];
  const observed = useRef<Observed>({}).current;

  useEffect(() => {
    if (error) {
      history.set({ ...history.get(), error });
    }
  }, [error]);

  useEffect(() => {
    const previous = observed.activity;
    if (!activity || activity === previous) {
      return;
    }
    const nowMs = activity.time_ms;
    const latestTerm = Math.max(term ?? 0, ...activity.members.map(({ counters }) => counters?.term ?? 0));
    const isRecent = ({ timeMs }: { timeMs: number }): boolean => timeMs > nowMs - HISTORY_MS && timeMs < nowMs;
    const samples = history.get().samples.filter(isRecent);
    const elections = history.get().elections.filter(isRecent);
    if (previous) {
      const isGap = nowMs - previous.time_ms > INTERVAL_MAX_MS;
      const intervals = isGap ? [] : intervalsOf(previous, activity);
      const members = new Map(intervals.map((interval) => [interval.node, sampleOf(nowMs, [interval])]));
      samples.push({ ...sampleOf(nowMs, intervals, leader), members });
    }
    if (observed.term !== undefined && latestTerm > observed.term) {
      elections.push({ timeMs: nowMs, label: `Election, term ${latestTerm}`, kind: "election" });
    }
    Object.assign(observed, { activity, term: latestTerm });
    setNodeTime(nowMs);
    history.set({ samples, elections, error: null });
  }, [activity, leader, term, observed]);
}
