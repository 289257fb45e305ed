import type { ReactNode } from "react";
import type { Schemas } from "../../api/types";
import type { Tone } from "../../components";
import { plural, sentence } from "../../format";

export type Step = Schemas["MembersStep"];

export function describeTolerance(mayFail: number | null | undefined): string {
  return mayFail == null ? "No quorum" : `Tolerates ${mayFail === 0 ? "no failure" : plural(mayFail, "failure")}`;
}

/** Counts the voters that are ready, because only they add fault tolerance. */
export function describeReadyVoters(voters: (Schemas["MemberHealth"] | undefined)[]): string {
  const ready = voters.filter((voter) => voter?.reachable && voter.parked == null && voter.not_ready == null);
  return `${ready.length} of ${plural(voters.length, "voter")} ready`;
}

export function describeZoneTolerance({ may_fail: mayFail, critical }: Schemas["ZoneTolerance"]): string {
  if (mayFail > 0 || critical.length === 0) {
    return `Tolerates the loss of ${mayFail === 0 ? "no zone" : plural(mayFail, "zone")}`;
  }
  const names = critical.map((zone) => (zone === "" ? "the voters without a zone" : `zone ${zone}`));
  return `Depends on ${names.join(" and ")}`;
}

export function toneOfTolerance(mayFail: number | null | undefined): Tone {
  return mayFail == null ? "danger" : mayFail === 0 ? "warning" : "good";
}

/** Shows the fault tolerance in each phase of an operation, with the voters whose majority it requires. */
export function Tolerance({ steps }: { steps: Step[] }): ReactNode {
  return (
    <ol className="tolerance" aria-label="Fault tolerance by phase">
      {steps.map(({ when, voters, may_fail: mayFail }, position) => (
        <li key={position}>
          <div className="muted">{sentence(when)}</div>
          <strong className={`text-${toneOfTolerance(mayFail)}`}>{describeTolerance(mayFail)}</strong>
          {voters.map((names, set) => (
            <div key={set} className="tolerance-voters">
              <span className="muted">{voters.length === 1 ? "Voters" : set === 0 ? "Old" : "New"}</span>
              {names.map((name, position) => (
                <code key={position}>{name}</code>
              ))}
            </div>
          ))}
        </li>
      ))}
    </ol>
  );
}
