/** The actions that move leadership and prepare a member for a shutdown. */

import { useState, type ReactNode } from "react";
import { api } from "../../api/client";
import type { Schemas } from "../../api/types";
import { Action, Notice } from "../../components";
import { cli } from "../../format/shell";
import type { MemberProps } from "./membership";
import { argumentOf, isUp, mayFail, type Member } from "./roster";
import { Tolerance, type Step } from "./Tolerance";

const LEADER_WAIT_MS = 10_000;
const LEADER_POLL_MS = 200;

async function update(member: Member, body: Schemas["MemberRequest"]): Promise<void> {
  await api.post("/v1/members/{member}", { path: { member: String(member.node) }, body });
}

/** Waits until the cluster has a leader that `isWanted` accepts. Returns false after a timeout. */
async function waitForLeader(isWanted: (node: number) => boolean): Promise<boolean> {
  const deadline = performance.now() + LEADER_WAIT_MS;
  do {
    const { leader } = await api.get("/v1/members");
    if (leader != null && isWanted(leader)) {
      return true;
    }
    await new Promise((resolve) => setTimeout(resolve, LEADER_POLL_MS));
  } while (performance.now() < deadline);
  return false;
}

/** Returns the fault tolerance if the voters that are drained, and `stopped`, do not run. */
function step(when: string, voters: Member[], stopped?: Member): Step {
  const up = voters.filter((voter) => isUp(voter) && !voter.drained && voter.node !== stopped?.node);
  return { when, voters: [voters.map(({ name }) => name)], may_fail: mayFail(voters.length, up) };
}

export function TransferLeadership({ member, roster }: MemberProps): ReactNode {
  let unfit;
  if (member.leader) {
    unfit = "This member is already the leader.";
  } else if (member.drained) {
    unfit = "A drained member cannot lead.";
  } else if (!isUp(member)) {
    unfit = "This member is unreachable or parked.";
  }
  const run = async (): Promise<void> => {
    await update(member, { lead: true });
    if (!(await waitForLeader((node) => node === member.node))) {
      throw new Error("The member did not become the leader. Check that it is running and has caught up.");
    }
  };
  return (
    <Action
      label="Make leader"
      title={`Transfer leadership to ${member.name}`}
      permission="operate"
      undo={{ possible: true, detail: "Transfer leadership to another voter." }}
      command={cli("members", "transfer-leadership", argumentOf(member, roster))}
      disabledReason={roster.blockedReason ?? unfit}
      run={run}
      success={`${member.name} is the leader.`}
    >
      <p>The nodes hold writes during the transfer. The voters and the fault tolerance do not change.</p>
      <Tolerance steps={["before", "during", "after"].map((when) => step(when, roster.voters))} />
    </Action>
  );
}

/** Drains a member, or ends its drain. */
export function Maintenance(props: MemberProps): ReactNode {
  // The member is reported as drained before its leadership has moved, and the dialog must outlast that.
  const [isDraining, setIsDraining] = useState(false);
  return props.member.drained && !isDraining ? (
    <EndDrain {...props} />
  ) : (
    <Drain {...props} onOpenChange={setIsDraining} />
  );
}

function Drain({ member, roster, onOpenChange }: MemberProps & { onOpenChange: (isOpen: boolean) => void }): ReactNode {
  const voters = roster.voters.map((voter) => (voter.node === member.node ? { ...voter, drained: false } : voter));
  const stopped = step("while it is stopped", voters, member);
  // A healthy cluster of two voters cannot be maintained without an outage, so the leader accepts the drain.
  const isHealthyPair = voters.length === 2 && voters.every((voter) => isUp(voter) && !voter.drained);
  const run = async (): Promise<void> => {
    await update(member, { drained: true });
    if (!(await waitForLeader((node) => node !== member.node))) {
      await update(member, { drained: false });
      throw new Error("No other voter took over as leader, so the drain was ended. Check the other voters.");
    }
  };
  const leader = roster.voters.find((voter) => voter.leader);
  return (
    <Action
      label="Drain"
      title={`Drain ${member.name}`}
      permission="operate"
      undo={{ possible: true, detail: "The drain lasts until you end it or the member restarts." }}
      command={cli("members", "drain", argumentOf(member, roster))}
      disabledReason={roster.blockedReason}
      invalidReason={stopped.may_fail === null && !isHealthyPair ? "The quorum needs this member." : undefined}
      run={run}
      onOpenChange={onOpenChange}
      success={`${member.name} is drained.`}
    >
      <p>
        The member gives up leadership and fails <code>/readyz</code>, so that load balancers stop sending it requests.
        It votes until you stop it.
      </p>
      {member.servesConsole && (
        <Notice tone="warning" title="This member serves the console.">
          The console loses its connection while the member is stopped, unless a gateway or load balancer selects
          another one.
        </Notice>
      )}
      <Tolerance steps={[step("before", voters), stopped, step("after its restart", voters)]} />
      {stopped.may_fail === null && (
        <Notice tone="danger" title="The other voters would not form a quorum.">
          Add a voter, or restore those that are drained or unreachable.
        </Notice>
      )}
      {leader?.binary.startsWith("0.2.") && (
        <Notice tone="warning">
          The leader's release does not check that a quorum remains. Check the other voters before you stop this member.
        </Notice>
      )}
    </Action>
  );
}

function EndDrain({ member, roster }: MemberProps): ReactNode {
  return (
    <Action
      label="End drain"
      title={`End the drain of ${member.name}`}
      permission="operate"
      undo={{ possible: true, detail: "Drain the member again." }}
      command={cli("members", "drain", argumentOf(member, roster), "--cancel")}
      disabledReason={roster.blockedReason}
      run={() => update(member, { drained: false })}
      success={`${member.name} is no longer drained.`}
    >
      <p>The member reports that it is ready again, and can become the leader.</p>
    </Action>
  );
}
