/** The headline and the remedy for each kind of blocker. */

import type { Schemas } from "../../api/types";

interface Remedy {
  title: string;
  /** `info` is for work in progress, `warning` for a decision, and `danger` for a fault. */
  tone: "info" | "warning" | "danger";
  advice?: string;
}

const REMEDIES = new Map<string, Remedy>(
  Object.entries({
    report: { title: "A voter has not prepared the version yet", tone: "info" },
    rehearsal: { title: "The rehearsal is running", tone: "info" },
    rows_to_begin: { title: "Data verification has not started", tone: "info" },
    rows: { title: "Data verification is running", tone: "info" },
    checked_rows: { title: "Stored rows are being checked", tone: "info" },
    filled_index: { title: "An index is being built", tone: "info" },
    moved_rows: { title: "Rows are being moved", tone: "info" },
    arriving_rows: { title: "Rows are being copied", tone: "info" },
    caught_up: { title: "A member is catching up", tone: "info" },
    other_cluster: {
      title: "The source cluster has not handed over",
      tone: "info",
      advice: "If this persists, check that the source cluster is reachable and has a leader.",
    },
    approval_of_differences: { title: "The rehearsal found unexpected differences", tone: "warning" },
    approval_of_rows: {
      title: "Stored rows failed verification",
      tone: "warning",
      advice: "Review the rows below. If you approve them, commands that use those rows can fail after the switch.",
    },
    unfit_rows: {
      title: "Some rows cannot be processed",
      tone: "warning",
      advice: "The change continues when those rows are resolved.",
    },
    secured: { title: "A node is not ready for the new settings", tone: "warning" },
    mending: {
      title: "A voter cannot run the version",
      tone: "danger",
      advice: "If every voter reports this, the module is faulty. Otherwise, check that node's log.",
    },
    same_module: { title: "The voters prepared different code", tone: "danger" },
    determinism: {
      title: "The version is not deterministic",
      tone: "danger",
      advice: "This cannot be approved, because the nodes' states would diverge.",
    },
  } satisfies Record<string, Remedy>),
);

export function remedyFor({ code }: Schemas["Blocker"]): Remedy {
  return REMEDIES.get(code ?? "") ?? { title: "The change is waiting", tone: "warning" };
}

export function needsOperator(blocker: Schemas["Blocker"]): boolean {
  return remedyFor(blocker).tone !== "info";
}
