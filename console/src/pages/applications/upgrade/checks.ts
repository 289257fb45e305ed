/** The checks that the console adds to the cluster's dry run, as `seachange app upgrade --dry-run` does. */

import type { Schemas } from "../../../api/types";
import type { Package } from "./package";

export type Check = Schemas["Check"];

/** The level from which a timer can name its payload version. */
const TIMER_VERSIONS_LEVEL = 3;

/** The node describes what is missing. These texts say that the console supplies it. */
const PENDING = new Map([
  ["module", "The module will be uploaded before the change is planned."],
  [
    "contract",
    "The built-in application `transform`, which runs the manifest’s programs, will be installed first. " +
      "The programs are compiled after that.",
  ],
]);

export function explainPending(check: Check): Check {
  return check.verdict === "pending" ? { ...check, what: PENDING.get(check.name) ?? check.what } : check;
}

/** Warns if the module's timers may run with the wrong payload version. */
export function timerChecks({ manifest, module }: Package, level: number): Check[] {
  const isBelowLevel = level < TIMER_VERSIONS_LEVEL;
  const affected = (manifest.commands ?? []).filter(({ versions = [1] }) =>
    isBelowLevel ? versions.join() !== "1" : versions.length > 1,
  );
  const code = affected.length > 0 ? new TextDecoder("latin1").decode(module?.bytes) : "";
  if (!code.includes("/timers") || (!isBelowLevel && code.includes("/timers/version/"))) {
    return [];
  }
  const reason = isBelowLevel
    ? `the cluster is below level ${TIMER_VERSIONS_LEVEL}. Raise the level, or schedule them with an explicit version.`
    : "the manifest lists several versions and the module was not built with the current SDK. Rebuild it, list only " +
      "one version, or add `version` to each timer.";
  const names = affected.map(({ name }) => name).join(", ");
  const what = `Timers for ${names} that name no payload version will run as version 1, because ${reason}`;
  return [{ name: "timer_versions", verdict: "warning", what }];
}

/** Reports the members that would delay the change. */
export function memberChecks(members: Schemas["MemberHealth"][], { module }: Package, level: number): Check[] {
  return members.map(({ name, voter, reachable, parked }) => {
    const warning = (problem: string, effectOnVoter: string): Check => {
      const effect = voter ? effectOnVoter : "It is not a voter, so the change does not wait for it.";
      return { name: "node", verdict: "warning", what: `Node ${name} ${problem}. ${effect}` };
    };
    if (!reachable) {
      return warning(
        "is not responding",
        module && level >= 2
          ? "The change would proceed without it after a few seconds, once all other voters are ready."
          : "The change would wait for it.",
      );
    }
    return parked == null
      ? { name: "node", verdict: "met", what: `Node ${name} is responding and applying entries.` }
      : warning(`is parked (${parked})`, "The change would wait for it.");
  });
}

/** Checks that a native version is linked into the binary. The console can see only the binary of the node that serves it. */
export function nativeChecks({ manifest, module }: Package, status: Schemas["StatusDetails"]): Check[] {
  if (module) {
    return [];
  }
  const isLinked = status.linked?.some(
    ({ application, version }) => application === manifest.application && version === manifest.version,
  );
  const binary = `linked into the binary of node ${status.name}`;
  if (!isLinked) {
    const isVoter = status.members.some(({ node, voter }) => node === status.node && voter);
    const what = `This version is not ${binary}. Run a binary that includes it, or install a module.`;
    return [{ name: "native", verdict: isVoter ? "refused" : "warning", what }];
  }
  const what = `This version is ${binary}. The change waits for every voter whose binary does not include it.`;
  return [{ name: "native", verdict: status.members.length > 1 ? "warning" : "met", what }];
}
