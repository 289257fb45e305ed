import type { ReactNode } from "react";
import { Card } from "../../components";
import { formatCount, plural } from "../../format";
import { isBeforeSwitch, type Change } from "./change";
import { Redacted } from "./Differences";
import { Task } from "./Task";

export function Verification({ change }: { change: Change }): ReactNode {
  const results = change.upgrade?.verified ?? [];
  const running = change.blockers.filter(({ code }) => code === "rows");
  if (!change.upgrade || results.length + running.length === 0) {
    return null;
  }
  const unapproved = isBeforeSwitch(change) ? "blocked" : "stopped";
  return (
    <Card title="Data verification" description="Every stored row is converted to the new shape and back.">
      {running.map(({ name }) => (
        <Task key={name} name={`Node ${name}`} state="running">
          The node reports its result when it has read all rows.
        </Task>
      ))}
      {results.map(({ node, rows, failed, approved, as_of: asOf, samples }) => (
        <Task
          key={node}
          name={`Node ${node}`}
          state={failed === 0 || approved ? "done" : unapproved}
          problems={samples.map(({ key, why }) => `${key}: ${why}`)}
        >
          {plural(rows, "row")} verified as of entry {formatCount(asOf)}, and {formatCount(failed)} failed.
          {failed > 0 && approved && " The failures are approved."}
        </Task>
      ))}
      {results.some(({ failed, samples }) => failed > 0 && samples.length === 0) && (
        <Redacted application={change.upgrade.application} />
      )}
    </Card>
  );
}
