import type { ReactNode } from "react";
import type { Schemas } from "../../api/types";
import { Badge, Card, type Tone } from "../../components";
import { formatCount, formatDuration, plural } from "../../format";
import { hasBlocker, isBeforeSwitch, type Change } from "./change";
import { Differences } from "./Differences";
import { Task } from "./Task";

type RehearsalRecord = Schemas["RehearsalRecord"];

function verdictOf(change: Change, { unlike, approved, passed }: RehearsalRecord): [label: string, tone: Tone] {
  if (unlike) {
    return ["Not deterministic", "danger"];
  }
  if (approved || passed) {
    return [approved ? "Differences approved" : "Passed", "good"];
  }
  if (hasBlocker(change, "approval_of_differences")) {
    return ["Needs approval", "warning"];
  }
  return isBeforeSwitch(change) ? ["Not finished", "info"] : ["Did not pass", "neutral"];
}

/** Shows the progress toward the required commands or the required duration, whichever is further from its target. */
function RehearsalProgress({ rehearsal }: { rehearsal: RehearsalRecord }): ReactNode {
  const { asked: target, commands, lasted_ms: lastedMs, nodes } = rehearsal;
  const [targetCommands, targetMs] = [target.commands ?? 0, target.for_ms ?? 0];
  const fraction = Math.min(targetCommands ? commands / targetCommands : 1, targetMs ? lastedMs / targetMs : 1);
  if (fraction >= 1) {
    return null;
  }
  const goals = [
    targetCommands > 0 && `${formatCount(commands)} of ${plural(targetCommands, "command")}`,
    targetMs > 0 && `${formatDuration(lastedMs)} of ${formatDuration(targetMs)}`,
  ];
  return (
    <Task
      name="Rehearsal progress"
      state={nodes.length > 0 ? "running" : "waiting"}
      fraction={fraction}
      remainingMs={fraction > 0 && lastedMs > 0 ? lastedMs / fraction - lastedMs : undefined}
    >
      {goals.filter(Boolean).join(" and ")}
      {nodes.length > 0 && `, on ${nodes.join(" and ")}`}
      {commands < targetCommands && ". Only live commands count, so the rehearsal needs traffic."}
    </Task>
  );
}

export function Rehearsal({ change }: { change: Change }): ReactNode {
  const { upgrade } = change;
  if (!upgrade?.rehearsal) {
    return null;
  }
  const { rehearsal } = upgrade;
  const { asked: target, commands, differed, expected, trapped } = rehearsal;
  const [verdict, tone] = verdictOf(change, rehearsal);
  const figures: [label: string, count: number, tone?: Tone][] = [
    ["Commands", commands],
    ["Identical", commands - differed - expected],
    ["Expected differences", expected],
    ["Unexpected differences", differed, "warning"],
    ["New failures", trapped, "danger"],
  ];
  const terms = [
    `Version ${upgrade.to} also runs live commands, without any effect.`,
    target.one_in != null && `One in ${formatCount(target.one_in)} commands is sampled.`,
    target.differences_max != null && `Up to ${plural(target.differences_max, "unexpected difference")} may occur.`,
  ];
  return (
    <Card
      title="Rehearsal"
      description={terms.filter(Boolean).join(" ")}
      actions={<Badge tone={tone}>{verdict}</Badge>}
    >
      <dl className="figures">
        {figures.map(([label, count, alarm]) => (
          <div key={label}>
            <dt className="stat-label">{label}</dt>
            <dd className={alarm && count > 0 ? `stat-value text-${alarm}` : "stat-value"}>{formatCount(count)}</dd>
          </div>
        ))}
      </dl>
      {isBeforeSwitch(change) && <RehearsalProgress rehearsal={rehearsal} />}
      {!!target.expected?.length && (
        <p className="row">
          <span className="muted">Expected to differ:</span>
          {target.expected.map((location, position) => (
            <code key={position} className="expected-location">
              {location}
            </code>
          ))}
        </p>
      )}
      {differed > 0 && <Differences upgrade={upgrade} samples={rehearsal.samples} />}
    </Card>
  );
}
