/** Lays out the labels of a chart's markers in one row. Positions are in pixels from the left of the plot. */

import type { Marker } from "./history";

const NAMES = {
  switch: { one: "Switch", many: "switches" },
  revert: { one: "Revert", many: "reverts" },
  election: { one: "Election", many: "elections" },
  mixed: { one: "Event", many: "events" },
};

interface Group {
  kind: keyof typeof NAMES;
  markers: Marker[];
  firstX: number;
  lastX: number;
}

interface Label extends Group {
  text: string;
  left: number;
  right: number;
}

/** Returns labels that cover all markers without overlapping. The markers must be ordered by `x`. */
export function layOutLabels(
  markers: (Marker & { x: number })[],
  plotWidth: number,
  measure: (text: string) => number,
): Label[] {
  const place = (group: Group, text: string): Label => {
    const width = measure(text);
    const left = Math.max(0, Math.min((group.firstX + group.lastX - width) / 2, plotWidth - width));
    return { ...group, text, left, right: left + width };
  };
  const labels: Label[] = [];
  for (const marker of markers) {
    let label = place({ ...marker, markers: [marker], firstX: marker.x, lastX: marker.x }, NAMES[marker.kind].one);
    // A merged label has a new width and position, so it can reach the label before it.
    for (let previous = labels.at(-1); previous && previous.right > label.left; previous = labels.at(-1)) {
      labels.pop();
      const kind = previous.kind === label.kind ? label.kind : "mixed";
      const merged = [...previous.markers, ...label.markers];
      label = place({ ...previous, kind, markers: merged, lastX: label.lastX }, `${merged.length} ${NAMES[kind].many}`);
    }
    labels.push(label);
  }
  // The newest label has the first choice of the spare space for its full text.
  for (const [position, label] of [...labels.entries()].reverse()) {
    const full = place(label, label.markers.map((marker) => marker.label).join(" · "));
    if (full.left >= (labels[position - 1]?.right ?? 0) && full.right <= (labels[position + 1]?.left ?? plotWidth)) {
      labels[position] = full;
    }
  }
  return labels;
}
