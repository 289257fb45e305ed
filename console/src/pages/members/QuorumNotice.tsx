import type { ReactNode } from "react";
import { Card, Cli } from "../../components";
import { cli } from "../../format/shell";
import type { Roster } from "./roster";

/** Explains what an operator can do while a majority of the voters is unreachable. */
export function QuorumNotice({ roster }: { roster: Roster }): ReactNode {
  const lost = roster.voters.filter(({ health }) => health?.reachable === false);
  const needed = Math.floor(roster.voters.length / 2) + 1 - (roster.voters.length - lost.length);
  if (needed <= 0 || roster.report?.overview.leader != null) {
    return null;
  }
  return (
    <Card
      title="Restoring the quorum"
      description="Without a quorum, you cannot add, replace, remove, promote, demote or drain a member, or transfer leadership."
    >
      <p>
        <strong>If the data is intact,</strong> restart or reconnect at least {needed} of these voters:{" "}
        {lost.map(({ name }) => name).join(", ")}. Nothing is lost.
      </p>
      <p>
        <strong>If they are permanently lost,</strong> make sure that they can never run again, stop the survivors, and
        recover the cluster from their data directories. <strong>A recovery can lose acknowledged commands.</strong>{" "}
        Read <code>docs/runbooks/lost-quorum.md</code> first. The console cannot do this, because the nodes must be
        stopped.
      </p>
      <Cli
        command={[
          `${cli("recover", "collect", "--data", "DIRECTORY")} > SURVIVOR.json`,
          `${cli(
            ["recover", "plan", "SURVIVOR.json"],
            lost.map(({ name }) => `--destroyed=${name}`),
          )} > plan.json`,
          cli("recover", "apply", "plan.json", "--data", "DIRECTORY"),
        ].join("\n")}
      />
    </Card>
  );
}
