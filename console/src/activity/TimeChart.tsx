import "uplot/dist/uPlot.min.css";
import "./chart.css";
import { useEffect, useRef, useState, type ReactNode } from "react";
import uPlot from "uplot";
import { formatBytes, formatClock } from "../format";
import { useTheme } from "../shell/theme";
import type { Marker } from "./history";
import { layOutLabels } from "./labels";

/** The shortest period that a chart spans, so that its first points do not fill the whole width. */
const SPAN_MIN_MS = 60_000;
const MARKER_COLORS = { switch: "--good", revert: "--danger", election: "--warning", mixed: "--text" };
const LABEL_ROW_HEIGHT = 14;
const BYTE_STEPS = Array.from({ length: 53 }, (_, power) => 2 ** power);
const FONT = "Inter, system-ui, sans-serif";

export interface Series {
  label: string;
  /** The name of a CSS variable. */
  color: string;
  values: (number | null)[];
}

interface TimeChartProps {
  label: string;
  timesMs: number[];
  series: Series[];
  markers: Marker[];
  /** Formats a value. It must be the same function at each render. */
  format: (value: number | null) => string;
  height?: number;
}

function cssColor(variable: string): string {
  return getComputedStyle(document.documentElement).getPropertyValue(variable);
}

/** Draws a line at each marker, and a row of labels above the lines. */
function drawMarkers(plot: uPlot, markers: Marker[]): void {
  const { ctx, bbox } = plot;
  const scale = devicePixelRatio;
  const lineTop = bbox.top + LABEL_ROW_HEIGHT * scale;
  ctx.save();
  ctx.translate(bbox.left, 0);
  ctx.font = `600 ${10.5 * scale}px ${FONT}`;
  ctx.textAlign = "center";
  ctx.textBaseline = "top";
  const startMs = plot.data[0][0] ?? Infinity;
  const visible = markers
    .filter(({ timeMs }) => timeMs >= startMs)
    .map((marker) => ({ ...marker, x: Math.round(plot.valToPos(marker.timeMs, "x", true)) - bbox.left }))
    .filter(({ x }) => x >= 0 && x <= bbox.width);
  for (const { x, kind } of visible) {
    ctx.strokeStyle = cssColor(MARKER_COLORS[kind]);
    ctx.lineWidth = 1.25 * scale;
    ctx.setLineDash([4 * scale, 3 * scale]);
    ctx.beginPath();
    ctx.moveTo(x, lineTop);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
  }
  const measure = (text: string): number => ctx.measureText(text).width + 8 * scale;
  for (const { text, kind, left, right, firstX, lastX } of layOutLabels(visible, bbox.width, measure)) {
    ctx.fillStyle = cssColor("--surface");
    ctx.fillRect(left, bbox.top, right - left, lineTop - bbox.top);
    ctx.fillStyle = cssColor(MARKER_COLORS[kind]);
    ctx.fillText(text, (left + right) / 2, bbox.top + scale);
    // The bar shows which lines share the label.
    ctx.fillRect(firstX, lineTop, lastX - firstX, scale);
  }
  ctx.restore();
}

function axis(): uPlot.Axis {
  return { stroke: cssColor("--text-muted"), font: `11px ${FONT}`, ticks: { show: false }, grid: { show: false } };
}

/** A line chart over time. Its legend shows the values under the pointer, or else the latest ones. */
export function TimeChart(props: TimeChartProps): ReactNode {
  const { label, timesMs, series, markers, format, height = 150 } = props;
  const container = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<uPlot>();
  const [hovered, setHovered] = useState<number | null>(null);
  const latestMarkers = useRef(markers);
  const theme = useTheme();
  const colors = series.map(({ color }) => color).join();

  useEffect(() => {
    const element = container.current;
    if (!element) {
      return;
    }
    const lines = colors.split(",").map(cssColor);
    const options: uPlot.Options = {
      width: element.clientWidth,
      height,
      ms: 1,
      legend: { show: false },
      padding: [6, 12, 0, 0],
      cursor: { y: false, drag: { x: false, y: false } },
      scales: {
        x: { range: (_plot, min, max) => [Math.min(min, max - SPAN_MIN_MS), max] },
        // The space above the highest value holds the markers' labels.
        y: { range: (_plot, _min, max) => [0, max > 0 ? max * 1.35 : 1] },
      },
      axes: [
        { ...axis(), size: 24, space: 80, values: (_plot, ticks) => ticks.map(formatClock) },
        {
          ...axis(),
          size: 58,
          ...(format === formatBytes && { incrs: BYTE_STEPS }),
          grid: { stroke: cssColor("--border"), width: 1 },
          values: (_plot, ticks) => ticks.map(format),
        },
      ],
      series: [
        {},
        ...lines.map((stroke, position) => ({
          stroke,
          width: 1.75,
          // Earlier lines show through the gaps where the values are equal.
          dash: position === 0 ? undefined : [5 * devicePixelRatio, (3 + 2 * position) * devicePixelRatio],
          fill: position === 0 ? `color-mix(in srgb, ${stroke} 12%, transparent)` : undefined,
          points: { show: false },
        })),
      ],
      hooks: {
        draw: [(drawn) => drawMarkers(drawn, latestMarkers.current)],
        setCursor: [({ cursor }) => setHovered(cursor.idx ?? null)],
      },
    };
    const created = new uPlot(options, [[], ...lines.map(() => [])], element);
    const observer = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height }));
    observer.observe(element);
    setPlot(created);
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [colors, format, height, theme]);

  useEffect(() => {
    latestMarkers.current = markers;
    // After a change of members, the plot has the old number of lines until it is replaced.
    if (plot?.series.length === series.length + 1) {
      plot.setData([timesMs, ...series.map(({ values }) => values)]);
    }
  }, [plot, timesMs, series, markers]);

  const position = hovered ?? timesMs.length - 1;
  const hoveredMs = hovered === null ? undefined : timesMs[hovered];
  const startMs = timesMs[0] ?? Infinity;
  const events = markers.filter(({ timeMs }) => timeMs >= startMs);
  return (
    <div className="chart">
      <div className="chart-legend">
        {series.map((line, number) => (
          <span key={number}>
            <i style={{ background: `var(${line.color})` }} />
            {line.label} <strong>{format(line.values[position] ?? null)}</strong>
          </span>
        ))}
        {hoveredMs !== undefined && <span className="chart-time">{formatClock(hoveredMs)}</span>}
      </div>
      <div
        ref={container}
        role="img"
        aria-label={[label, ...events.map((event) => event.label)].join(". ")}
        title={events.map((event) => `${formatClock(event.timeMs)} ${event.label}`).join("\n") || undefined}
        style={{ height }}
      />
      {timesMs.length < 2 && <div className="chart-waiting">Collecting data…</div>}
    </div>
  );
}
