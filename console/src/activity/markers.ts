import { useMemo } from "react";
import { useAllChanges } from "../api/cluster";
import type { Schemas } from "../api/types";
import { formatCount } from "../format";
import { useHistory, type Marker } from "./history";

function markersOf(change: Schemas["AnyChange"]): Marker[] {
  const markers: Marker[] = [];
  const switched = change.history.find((event) => event.index === change.switch_index);
  if (switched) {
    markers.push({ timeMs: switched.time_ms, label: `Switch at ${formatCount(switched.index)}`, kind: "switch" });
  }
  const last = change.history.at(-1);
  if (last && change.stage === "reverted") {
    markers.push({ timeMs: last.time_ms, label: `Revert at ${formatCount(last.index)}`, kind: "revert" });
  }
  return markers;
}

/** Returns the switches and reverts of all changes, and the observed elections, ordered by time. */
export function useMarkers(): Marker[] {
  const changes = useAllChanges().data?.changes;
  const { elections } = useHistory();
  return useMemo(
    () => [...(changes ?? []).flatMap(markersOf), ...elections].sort((a, b) => a.timeMs - b.timeMs),
    [changes, elections],
  );
}
