/** Checks whether reverting a table split could restore documents that lack fields. */

import { endingEvent } from "../../api/changeEvents";
import { useAllChanges, useStatus } from "../../api/cluster";
import type { Schemas } from "../../api/types";
import { fieldsOf } from "../../compat/changes";
import { movesOf, versionOf, type Change } from "./change";

/** The level from which the cluster tracks partial rows. */
const TRACKING_LEVEL = 3;

/** Returns the tables that the change splits into several. A table that is only copied is not split. */
function splitTables(change: Change): string[] {
  const sources = movesOf(change).map((move) => move.from);
  const specs = versionOf(change, change.upgrade?.to)?.moves ?? [];
  const takesPart = (spec: Schemas["MoveSpec"]): boolean => Boolean(spec.fields?.length || spec.document || spec.query);
  return [...new Set(sources)].filter(
    (table) =>
      sources.indexOf(table) !== sources.lastIndexOf(table) &&
      specs.some((spec) => spec.from === table && takesPart(spec)),
  );
}

/** Returns whether the cluster is known to have reached `TRACKING_LEVEL` before the entry `switchIndex`. */
function wasTrackingAt(switchIndex: number, changes: Change[]): boolean {
  const raise = changes.find((change) => {
    const { from, to } = fieldsOf(change);
    return change.kind === "level" && Number(from) < TRACKING_LEVEL && Number(to) >= TRACKING_LEVEL;
  });
  // The oldest ended changes are discarded first, so a later raise would be retained if an earlier change is.
  return raise
    ? raise.id < switchIndex
    : changes.some((other) => (endingEvent(other)?.index ?? Infinity) <= switchIndex);
}

export interface PartialRows {
  /** The moves that have partial rows, or are still being checked for them. */
  moves: Schemas["MoveRecord"][];
  needsApproval: boolean;
  /** The split tables in which the cluster cannot find all partial rows. */
  untracked: string[];
}

export function usePartialRows(change: Change): PartialRows {
  const isTracking = (useStatus().data?.level ?? 0) >= TRACKING_LEVEL;
  const changes = useAllChanges().data?.changes ?? [];
  if (change.stage !== "switched" || change.switch_index == null) {
    return { moves: [], needsApproval: false, untracked: [] };
  }
  const moves = movesOf(change).filter((move) => isTracking && move.switched && (move.failed > 0 || !move.done_ms));
  return {
    moves,
    needsApproval: moves.length > 0 && !fieldsOf(change).moves_approved,
    untracked: isTracking && wasTrackingAt(change.switch_index, changes) ? [] : splitTables(change),
  };
}
