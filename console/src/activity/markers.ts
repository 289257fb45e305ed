import { useMemo } from "react";
import { endingEvent, switchEvent } from "../api/changeEvents";
import { useOwnChanges } from "../api/cluster";
import type { Schemas } from "../api/types";
import { formatCount } from "../format";
import { useHistory, type Marker } from "./history";

const SWITCH_LABELS = new Map([
  ["level", "Level raise"],
  ["members", "Membership change"],
  ["security", "TLS change"],
  ["takeover", "Takeover"],
]);

function markersOf(change: Schemas["AnyChange"]): Marker[] {
  const markerAt = (event: Schemas["ChangeEvent"] | undefined, label: string, kind: Marker["kind"]): Marker[] =>
    event ? [{ timeMs: event.time_ms, label: `${label} at ${formatCount(event.index)}`, kind }] : [];
  return [
    ...markerAt(switchEvent(change), SWITCH_LABELS.get(change.kind) ?? "Switch", "switch"),
    ...markerAt(change.stage === "reverted" ? endingEvent(change) : undefined, "Revert", "revert"),
  ];
}

/** Returns the switches and reverts of all changes, and the observed elections, ordered by time. */
export function useMarkers(): Marker[] {
  const changes = useOwnChanges().data?.changes;
  const { elections } = useHistory();
  return useMemo(
    () => [...(changes ?? []).flatMap(markersOf), ...elections].sort((a, b) => a.timeMs - b.timeMs),
    [changes, elections],
  );
}
