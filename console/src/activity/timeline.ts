/** Aligns the members' readings, which each member takes on its own schedule, to common times. */

import { HISTORY_MS, type Marker } from "./history";
import type { Reading, Recorded, RecordedMember } from "./recorded";
import { isContinuous, rate, sampleOf, type Sample } from "./sample";

/** The time for which a member's latest values remain current. It exceeds the interval between readings. */
const CURRENT_MS = 15_000;

export interface ReadingPair {
  node: number;
  before: Reading;
  after: Reading;
}

/** Returns the times of a chart's points, from the first reading in the last `periodMs`. */
export function timesOf({ timeMs: endMs, members }: Recorded, periodMs: number): number[] {
  const firstMs = Math.min(endMs, ...members.map(({ readings }) => readings[0]?.timeMs ?? endMs));
  const spanMs = Math.min(endMs - firstMs, periodMs);
  const stepMs = spanMs > HISTORY_MS ? 10_000 : 1000;
  const steps = Math.floor(spanMs / stepMs);
  return Array.from({ length: steps + 1 }, (_, step) => endMs - (steps - step) * stepMs);
}

/** Returns the readings around a time, unless the member was not running. */
export function pairAt({ node, readings, missing }: RecordedMember, timeMs: number): ReadingPair | undefined {
  const position = Math.min(
    readings.findLastIndex((reading) => reading.timeMs <= timeMs),
    readings.length - 2,
  );
  const [before, after] = [readings[position], readings[position + 1]];
  if (!before || !after || timeMs > after.timeMs + (missing ? 0 : CURRENT_MS)) {
    return undefined;
  }
  return isContinuous(before, after) ? { node, before, after } : undefined;
}

export function onlyMember(recorded: Recorded, node: number | undefined): Recorded {
  return { ...recorded, members: recorded.members.filter((member) => node === undefined || member.node === node) };
}

export function samplesOf(recorded: Recorded, periodMs: number): Sample[] {
  return timesOf(recorded, periodMs).map((timeMs) => {
    const pairs = recorded.members.flatMap((member) => pairAt(member, timeMs) ?? []);
    // The median ignores a member that was isolated or catching up.
    const median = pairs.toSorted((a, b) => rate(a, "commands") - rate(b, "commands"))[Math.floor(pairs.length / 2)];
    return sampleOf(timeMs, pairs, median?.node);
  });
}

/** Joins both sources. Where they overlap, only a short chart has the space for a live sample every second. */
export function withLive(recorded: Sample[], live: Sample[]): Sample[] {
  const [startMs, endMs] = [recorded[0]?.timeMs ?? 0, recorded.at(-1)?.timeMs ?? 0];
  const tail = endMs - startMs > HISTORY_MS ? live.filter(({ timeMs }) => timeMs > endMs) : live;
  return [...recorded.filter(({ timeMs }) => timeMs < (tail[0]?.timeMs ?? Infinity)), ...tail];
}

/** Returns a marker at the first reading of each new term. */
export function electionsOf({ members }: Recorded): Marker[] {
  const markers: Marker[] = [];
  let latest = 0;
  for (const { timeMs, term } of members.flatMap(({ readings }) => readings).sort((a, b) => a.timeMs - b.timeMs)) {
    if (latest > 0 && term > latest) {
      markers.push({ timeMs, label: `Election, term ${term}`, kind: "election" });
    }
    latest = Math.max(latest, term);
  }
  return markers;
}
