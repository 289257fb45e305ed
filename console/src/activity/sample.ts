/** Converts two readings of the members' counters into rates and percentiles. */

import type { Schemas } from "../api/types";

type Activity = Schemas["Activity"];
type Counters = Schemas["ActivityCounters"];

/** The cluster's activity in one interval. Rates are per second, and null means that a value is unknown. */
export interface Sample {
  timeMs: number;
  commands: number | null;
  commandFailures: number | null;
  requests: number | null;
  errors: number | null;
  p50Ms: number | null;
  p99Ms: number | null;
}

interface Interval {
  node: number;
  before: Counters;
  after: Counters;
}

export function unknownSample(timeMs: number): Sample {
  return { timeMs, commands: null, commandFailures: null, requests: null, errors: null, p50Ms: null, p99Ms: null };
}

/** Returns whether a member did not restart between two readings. */
export function isContinuous(before: Counters, after: Counters): boolean {
  return after.uptime_ms > before.uptime_ms && after.requests >= before.requests && after.commands >= before.commands;
}

/** Pairs the readings of each member that responded both times and did not restart in between. */
export function intervalsOf(previous: Activity, current: Activity): Interval[] {
  return current.members.flatMap(({ node, counters: after }) => {
    const before = previous.members.find((member) => member.node === node)?.counters;
    return before && after && isContinuous(before, after) ? [{ node, before, after }] : [];
  });
}

export function rate(
  { before, after }: Interval,
  counter: "commands" | "command_failures" | "requests" | "errors",
): number {
  return (Math.max(0, after[counter] - before[counter]) * 1000) / (after.uptime_ms - before.uptime_ms);
}

function sum(intervals: Interval[], value: (interval: Interval) => number): number {
  return intervals.reduce((total, interval) => total + value(interval), 0);
}

/** Estimates a percentile by linear interpolation within a bucket, as Prometheus does. */
function percentileMs(intervals: Interval[], fraction: number): number | null {
  const rank = fraction * sum(intervals, ({ before, after }) => after.requests - before.requests);
  if (rank <= 0) {
    return null;
  }
  const countUpTo = (counters: Counters, seconds: number): number =>
    counters.latency.findLast((bucket) => bucket.le_seconds <= seconds)?.count ?? 0;
  let lower = { seconds: 0, count: 0 };
  for (const { le_seconds: seconds } of intervals[0]?.after.latency ?? []) {
    const count = sum(intervals, ({ before, after }) => countUpTo(after, seconds) - countUpTo(before, seconds));
    if (count >= rank) {
      return 1000 * (lower.seconds + ((seconds - lower.seconds) * (rank - lower.count)) / (count - lower.count));
    }
    lower = { seconds, count };
  }
  return 1000 * lower.seconds;
}

/** Combines members. The command rates are those of the member `preferred`, if it has an interval. */
export function sampleOf(timeMs: number, intervals: Interval[], preferred?: number | null): Sample {
  // Every member applies every command. A member that is catching up applies them faster than clients send them.
  const slowest = intervals.toSorted((a, b) => rate(a, "commands") - rate(b, "commands"))[0];
  const reference = intervals.find(({ node }) => node === preferred) ?? slowest;
  if (!reference) {
    return unknownSample(timeMs);
  }
  return {
    timeMs,
    commands: rate(reference, "commands"),
    commandFailures: rate(reference, "command_failures"),
    requests: sum(intervals, (interval) => rate(interval, "requests")),
    errors: sum(intervals, (interval) => rate(interval, "errors")),
    p50Ms: percentileMs(intervals, 0.5),
    p99Ms: percentileMs(intervals, 0.99),
  };
}
