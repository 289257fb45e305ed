import { useMemo, type ReactNode } from "react";
import { Card } from "../components";
import { formatBytes, formatCompact } from "../format";
import type { Marker } from "./history";
import type { Recorded } from "./recorded";
import { TimeChart } from "./TimeChart";
import { pairAt, timesOf, type ReadingPair } from "./timeline";

const COLORS = ["--chart-1", "--chart-2", "--chart-3", "--good", "--danger", "--json-key", "--neutral"];
const NO_MARKERS: Marker[] = [];

interface Resource {
  label: string;
  format: (value: number | null) => string;
  value: (pair: ReadingPair) => number | null | undefined;
}

function cpuPercent({ before, after }: ReadingPair): number | null {
  const [from, to] = [before.resources.cpu_ms, after.resources.cpu_ms];
  return from == null || to == null ? null : (100 * Math.max(0, to - from)) / (after.uptime_ms - before.uptime_ms);
}

export const RESOURCES: Resource[] = [
  {
    label: "CPU, in percent of one core",
    format: (value) => formatCompact(value) + (value === null ? "" : "%"),
    value: cpuPercent,
  },
  { label: "Resident memory", format: formatBytes, value: ({ after }) => after.resources.memory_bytes },
  { label: "Free disk space", format: formatBytes, value: ({ after }) => after.resources.disk_free_bytes },
];

interface ResourceChartProps {
  resource: Resource;
  recorded: Recorded;
  periodMs: number;
}

/** A chart with one line for each member. */
export function ResourceChart({ resource, recorded, periodMs }: ResourceChartProps): ReactNode {
  const { label, format, value } = resource;
  const data = useMemo(() => {
    const timesMs = timesOf(recorded, periodMs);
    const series = recorded.members.map((member, position) => ({
      label: member.name,
      color: COLORS[position % COLORS.length] ?? "--neutral",
      values: timesMs.map((timeMs) => pairAt(member, timeMs)).map((pair) => (pair && value(pair)) ?? null),
    }));
    return { timesMs, series };
  }, [recorded, periodMs, value]);
  return (
    <Card title={label}>
      <TimeChart label={label} format={format} markers={NO_MARKERS} {...data} />
    </Card>
  );
}
