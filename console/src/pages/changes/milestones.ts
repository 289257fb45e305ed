/** The steps of a change's timeline. */

import { endingEvent, lastEvent, switchEvent } from "../../api/changeEvents";
import type { Schemas } from "../../api/types";
import { isLevel1Ready } from "../../compat/changes";
import { hasBlocker, isBeforeSwitch, type Change } from "./change";
import { needsOperator } from "./remedies";

type ChangeEvent = Schemas["ChangeEvent"];

export interface Milestone {
  label: string;
  state: "done" | "running" | "waiting" | "blocked" | "pending" | "aborted" | "reverted";
  /** The event that completed the step. */
  event?: ChangeEvent;
  /** What the change is doing, for the current step. */
  activity?: string;
}

interface Step {
  label: string;
  isDone: boolean;
  event?: ChangeEvent;
  activity: string;
}

/** The label of a step that is not done, by its label once it is. */
const UNFINISHED_LABELS = new Map([
  ["Ready", "Preparation"],
  ["Data verified", "Verification"],
  ["Rehearsed", "Rehearsal"],
  ["Copied", "Copy"],
  ["Source fenced", "Fence"],
  ["Switched", "Switch"],
  ["Confirmed", "Confirmation"],
  ["Finalized", "Finalization"],
]);

function readyStep(change: Change, label: string, activity: string, code: string): Step {
  const event = lastEvent(change, code) ?? change.history.findLast(isLevel1Ready);
  const isDone = change.stage !== "preparing" && (event !== undefined || change.stage !== "aborted");
  return { label, isDone, event, activity };
}

/** Returns the optional checks between an upgrade's readiness and its switch. */
function checkSteps(change: Change): Step[] {
  const { upgrade } = change;
  const hasSwitched = change.switch_index != null;
  const steps: Step[] = [];
  if (hasBlocker(change, "checked_rows", "filled_index", "moved_rows", "unfit_rows")) {
    steps.push({ label: "Tables", isDone: false, activity: "Processing rows" });
  }
  const verified = upgrade?.verified ?? [];
  const isVerifying = hasBlocker(change, "rows_to_begin", "rows", "approval_of_rows");
  if (isVerifying || verified.length > 0) {
    const isDone = hasSwitched || (!isVerifying && verified.every(({ failed, approved }) => failed === 0 || approved));
    steps.push({
      label: "Data verified",
      isDone,
      event: lastEvent(change, "rows_verified"),
      activity: "Verifying rows",
    });
  }
  if (upgrade?.rehearsal) {
    const event = lastEvent(change, "rehearsed", ...(upgrade.rehearsal.approved ? ["approved"] : []));
    steps.push({ label: "Rehearsed", isDone: hasSwitched || upgrade.rehearsal.passed, event, activity: "Rehearsing" });
  }
  return steps;
}

function stepsOf(change: Change): Step[] {
  const planned = { label: "Planned", isDone: true, event: change.history[0], activity: "" };
  const switched = (activity: string): Step => ({
    label: "Switched",
    isDone: change.switch_index != null,
    event: switchEvent(change),
    activity,
  });
  switch (change.kind) {
    case "level":
      return [planned, switched("Switching")];
    case "members":
      return [planned, switched("Members are catching up")];
    case "migration":
      return [planned, readyStep(change, "Copied", "Copying rows", "migration_complete")];
    case "takeover":
      return [planned, readyStep(change, "Source fenced", "Fencing", "other_fenced"), switched("Handing over")];
    default: {
      const confirmed = lastEvent(change, "confirmed");
      const hasDeadline = confirmed !== undefined || change.confirm_by_ms != null;
      const confirmation = {
        label: "Confirmed",
        isDone: !!confirmed,
        event: confirmed,
        activity: "Awaiting your decision",
      };
      return [
        planned,
        readyStep(change, "Ready", "Nodes are preparing", "every_voter_ready"),
        ...checkSteps(change),
        switched("Switching"),
        ...(hasDeadline ? [confirmation] : []),
      ];
    }
  }
}

function finalActivity({ kind, stage }: Change): string {
  if (kind === "migration" && stage !== "switched") {
    return "Replicating new writes";
  }
  return kind === "members" ? "Reconfiguring" : "Awaiting your decision";
}

/** Returns the steps in order. A change that has ended omits the steps that it never reached. */
export function milestonesOf(change: Change): Milestone[] {
  const steps = stepsOf(change);
  const done = ({ label, event }: Step): Milestone => ({ label, event, state: "done" });
  const [reached, event] = [steps.filter((step) => step.isDone).map(done), endingEvent(change)];
  switch (change.stage) {
    case "finalized":
      return [...reached, { label: "Finalized", state: "done", event }];
    case "aborted":
      // `seachange apply` ends a trial with an abort, even if it has passed.
      if (event?.what.includes("it was a trial, and has passed")) {
        return [...reached, { label: "Trial passed", state: "done", event }];
      }
      return [...reached, { label: "Aborted", state: "aborted", event }];
    case "reverted":
      return [...reached, { label: "Reverted", state: "reverted", event }];
    default:
      steps.push({ label: "Finalized", isDone: false, activity: finalActivity(change) });
  }
  const current = steps.find((step) => !step.isDone);
  const isAutomatic = isBeforeSwitch(change) || change.kind === "members";
  return steps.map((step): Milestone => {
    const label = UNFINISHED_LABELS.get(step.label) ?? step.label;
    if (step !== current) {
      return step.isDone ? done(step) : { label, state: "pending" };
    }
    return change.blockers.some(needsOperator)
      ? { label, state: "blocked", activity: "Needs your attention" }
      : { label, state: isAutomatic ? "running" : "waiting", activity: step.activity };
  });
}
