import { useMemo, type ReactNode } from "react";
import { ErrorNotice } from "../components";
import { formatCompact, formatDuration } from "../format";
import { HISTORY_MS, useHistory } from "./history";
import { useMarkers } from "./markers";
import { useRecorded } from "./recorded";
import { unknownSample, type Sample } from "./sample";
import { TimeChart } from "./TimeChart";
import { onlyMember, samplesOf, withLive } from "./timeline";

interface ChartSpec {
  label: string;
  format: (value: number | null) => string;
  lines: [label: string, field: keyof Sample, color: string][];
}

const CHARTS = {
  throughput: {
    label: "Throughput per second",
    format: formatCompact,
    lines: [
      ["Commands", "commands", "--chart-1"],
      ["Requests", "requests", "--chart-2"],
    ],
  },
  latency: {
    label: "Request latency",
    format: formatDuration,
    lines: [
      ["p50", "p50Ms", "--chart-1"],
      ["p99", "p99Ms", "--chart-2"],
    ],
  },
  errors: {
    label: "Errors per second",
    format: formatCompact,
    lines: [
      ["Requests", "errors", "--danger"],
      ["Commands", "commandFailures", "--chart-2"],
    ],
  },
} satisfies Record<string, ChartSpec>;

interface ActivityChartProps {
  chart: keyof typeof CHARTS;
  /** The member to show instead of the whole cluster. */
  node?: number;
  periodMs?: number;
  height?: number;
}

/** A live chart, with markers at switches, reverts and elections. */
export function ActivityChart({ chart, node, periodMs = HISTORY_MS, height }: ActivityChartProps): ReactNode {
  const { samples: live, error } = useHistory();
  const recorded = useRecorded().data;
  const earlier = useMemo(
    () => (recorded ? samplesOf(onlyMember(recorded, node), periodMs) : []),
    [recorded, node, periodMs],
  );
  const samples = useMemo(() => {
    const own =
      node === undefined ? live : live.map(({ timeMs, members }) => members.get(node) ?? unknownSample(timeMs));
    return withLive(earlier, own);
  }, [earlier, live, node]);
  const markers = useMarkers();
  const spec: ChartSpec = CHARTS[chart];
  const data = useMemo(
    () => ({
      timesMs: samples.map(({ timeMs }) => timeMs),
      series: spec.lines.map(([label, field, color]) => ({
        label,
        color,
        values: samples.map((sample) => sample[field]),
      })),
    }),
    [samples, spec],
  );
  if (error && samples.length === 0) {
    return <ErrorNotice error={error} title="The chart could not be loaded." />;
  }
  return <TimeChart label={spec.label} format={spec.format} markers={markers} height={height} {...data} />;
}
