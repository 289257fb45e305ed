/** Derives structured fields from the frozen messages of released nodes and levels. */

import type { Schemas } from "../api/types";

type Change = Schemas["AnyChange"];
type Fields = Pick<Change, "application" | "from" | "to" | "added" | "removed" | "moves_approved">;

function numberOf(digits: string | undefined): number | undefined {
  return digits === undefined ? undefined : Number(digits);
}

/** Returns a change's structured fields. A successor cluster that runs a release up to 0.3.0 does not send them. */
export function fieldsOf(change: Change): Fields {
  if (change.moves_approved !== undefined) {
    return change;
  }
  const { kind, subject, stage, history, blockers } = change;
  switch (kind) {
    case "application": {
      const [, application, from, to] = /^(\S+) (?:from version (\d+) to|version) (\d+)$/.exec(subject) ?? [];
      const isApproved =
        stage === "switched"
          ? history.some(({ what }) => what.startsWith("approved: a revert may"))
          : !blockers.some(({ code, what }) => code === "unfit_rows" && what.includes("change approve"));
      return { application, from: numberOf(from), to: numberOf(to), moves_approved: isApproved };
    }
    case "level": {
      const [, from, to] = /from (\d+) to (\d+)$/.exec(subject) ?? [];
      return { from: numberOf(from), to: numberOf(to) };
    }
    case "members": {
      const plan = /^planned: (?:add ([^,(]+))?(?:, and )?(?:remove ([^(]+))?/.exec(history[0]?.what ?? "");
      return { added: plan?.[1]?.trim().split(" and "), removed: plan?.[2]?.trim().split(" and ") };
    }
    default:
      return {};
  }
}

/** Returns whether an event of level 1, which has no specific code, says that the voters are ready. */
export function isLevel1Ready({ code = "told", what }: Schemas["ChangeEvent"]): boolean {
  return code === "told" && /^every (other )?voter/.test(what);
}
