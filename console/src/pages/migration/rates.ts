import { useState } from "react";

const WINDOW_MS = 8000;

interface Sample {
  timeMs: number;
  counts: number[];
}

/** Returns the recent increase per second of each count. `timeMs` is the time at which the counts were read. */
export function useRates(counts: number[], timeMs: number): (number | undefined)[] {
  const [samples, setSamples] = useState<Sample[]>([]);
  const last = samples.at(-1);
  if (last?.timeMs !== timeMs) {
    const recent = samples.filter((sample) => timeMs - sample.timeMs <= WINDOW_MS);
    setSamples([...recent.filter((sample) => sample.counts.length === counts.length), { timeMs, counts }]);
  }
  const first = samples[0];
  return counts.map((count, position) => {
    const earlier = first?.counts[position];
    if (first === undefined || earlier === undefined || timeMs - first.timeMs < 500) {
      return undefined;
    }
    return (Math.max(0, count - earlier) * 1000) / (timeMs - first.timeMs);
  });
}
