import type { Schemas } from "../api/types";
import type { Tone } from "../components";

interface Summary {
  ok: boolean;
  findings: Pick<Schemas["HealthFinding"], "severity" | "code">[];
}

/** Summarizes a health report as a tone and a label. */
export function conditionOf({ ok, findings }: Summary): [Tone, string] {
  if (ok) {
    return ["good", "Healthy"];
  }
  if (findings.some(({ severity }) => severity === "critical")) {
    return ["danger", "Critical"];
  }
  // The node also reports an ordinary rehearsal as a blocked change, although clients are not affected.
  const isOnlyWaiting = findings.every(({ severity, code }) => severity === "info" || code === "change_blocked");
  return ["warning", isOnlyWaiting ? "Change waiting" : "Degraded"];
}
