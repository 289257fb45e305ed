import { expect, test } from "@playwright/test";
import type { Schemas } from "../src/api/types";
import { fieldsOf } from "../src/compat/changes";

function released(kind: string, subject: string, what = "planned"): Schemas["AnyChange"] {
  const history = [{ index: 1, time_ms: 1, what }];
  return { id: 1, kind, subject, stage: "switched", readiness: [], blockers: [], history };
}

test("only a released node's messages are parsed", () => {
  const upgrade = released(
    "application",
    "shop from version 1 to 2",
    "approved: a revert may restore partial documents",
  );
  expect(fieldsOf(upgrade)).toEqual({ application: "shop", from: 1, to: 2, moves_approved: true });
  expect(fieldsOf({ ...upgrade, to: 7, moves_approved: false })).toMatchObject({ to: 7, moves_approved: false });
  expect(fieldsOf(released("level", "the cluster's level from 2 to 3"))).toEqual({ from: 2, to: 3 });
  const members = released("members", "", "planned: add d and e, and remove a (new rack)");
  expect(fieldsOf(members)).toEqual({ added: ["d", "e"], removed: ["a"] });
});
