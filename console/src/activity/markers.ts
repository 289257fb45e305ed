import { useMemo } from "react";
import { endingEvent, switchEvent } from "../api/changeEvents";
import { useOwnChanges } from "../api/cluster";
import type { Schemas } from "../api/types";
import { formatCount } from "../format";
import { useHistory, type Marker } from "./history";
import { useRecorded } from "./recorded";
import { electionsOf } from "./timeline";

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
  const recorded = useRecorded().data;
  const recordedElections = useMemo(() => (recorded ? electionsOf(recorded) : []), [recorded]);
  return useMemo(() => {
    // The live marker of an election has the more exact time.
    const earlier = recordedElections.filter(({ label }) => !elections.some((live) => live.label === label));
    return [...(changes ?? []).flatMap(markersOf), ...earlier, ...elections].sort((a, b) => a.timeMs - b.timeMs);
  }, [changes, elections, recordedElections]);
}
