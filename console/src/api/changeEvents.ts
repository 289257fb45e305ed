/** Finds the milestones in a change's history. Events that were recorded at level 1 have no specific code. */

import type { Schemas } from "./types";

type Change = Pick<Schemas["AnyChange"], "stage" | "switch_index" | "history">;
type ChangeEvent = Schemas["ChangeEvent"];

const ENDING_CODES: Partial<Record<Schemas["Stage"], string[]>> = {
  finalized: [
    "finalized",
    "security_finalized",
    "takeover_finalized",
    "members_changed",
    "migration_stopped",
    "migration_finalized",
  ],
  reverted: ["reverted", "taken_back", "security_reverted", "takeover_reverted"],
  aborted: ["aborted", "migration_stopped", "takeover_failed"],
};

export function lastEvent({ history }: Change, ...codes: string[]): ChangeEvent | undefined {
  return history.findLast(({ code }) => codes.includes(code ?? ""));
}

export function switchEvent({ history, switch_index }: Change): ChangeEvent | undefined {
  return history.find(({ index }) => index === switch_index);
}

/** Returns the event that finalized, reverted or aborted the change. A node's late report can follow that event. */
export function endingEvent(change: Change): ChangeEvent | undefined {
  const codes = ENDING_CODES[change.stage];
  return codes && (lastEvent(change, ...codes) ?? change.history.at(-1));
}
