/** The actions that change the set of members or voters. */

import { useState, type ReactNode } from "react";
import { Link } from "react-router";
import { Cli, Field, Notice } from "../../components";
import { cli } from "../../format/shell";
import { PlanAction } from "./PlanAction";
import { argumentOf, type Member, type Roster } from "./roster";

export interface MemberProps {
  member: Member;
  roster: Roster;
}

const PERMANENT = {
  possible: false,
  detail: "The removed node exits. It can join again only with an empty data directory, and gets a new id.",
};

function otherVoters({ member, roster }: MemberProps): string[] {
  return roster.voters.filter(({ node }) => node !== member.node).map(({ node }) => String(node));
}

function RemovalEffects({ member }: { member: Member }): ReactNode {
  return (
    <>
      {member.servesConsole && (
        <Notice tone="warning" title="This member serves the console.">
          The console loses its connection when the member exits, unless a gateway or load balancer selects another one.
          Open the console at another member to follow the change.
        </Notice>
      )}
      {member.leader && <p>The member transfers leadership before it leaves.</p>}
    </>
  );
}

export function Remove({ member, roster }: MemberProps): ReactNode {
  const voters = otherVoters({ member, roster });
  return (
    <PlanAction
      label="Remove"
      title={`Remove ${member.name}`}
      isDangerous
      roster={roster}
      plan={{ voters, remove: member.voter ? [] : [String(member.node)] }}
      words={["remove", argumentOf(member, roster)]}
      undo={PERMANENT}
      advanced={member.voter ? ["oneStep"] : []}
    >
      <RemovalEffects member={member} />
    </PlanAction>
  );
}

export function Replace({ member, roster }: MemberProps): ReactNode {
  const [selected, setSelected] = useState<number>();
  const candidates = roster.members.filter(({ voter }) => !voter);
  const incoming = candidates.find(({ node }) => node === selected);
  const join = roster.voters.find(({ node, health }) => node !== member.node && health?.reachable);
  return (
    <PlanAction
      label="Replace"
      title={`Replace ${member.name}`}
      roster={roster}
      plan={incoming && { voters: [...otherVoters({ member, roster }), String(incoming.node)] }}
      words={["replace", argumentOf(member, roster), incoming ? argumentOf(incoming, roster) : "NEW"]}
      undo={PERMANENT}
      advanced={incoming ? ["joinFirst"] : []}
      onOpen={() => setSelected(candidates[0]?.node)}
    >
      <RemovalEffects member={member} />
      {candidates.length > 0 ? (
        <Field
          label="Replacement"
          hint="It becomes a voter when it has caught up, in the step that removes this member."
        >
          <select value={incoming?.node ?? ""} onChange={(event) => setSelected(Number(event.target.value))}>
            {!incoming && <option value="">Choose…</option>}
            {candidates.map(({ node, name, zone }) => (
              <option key={node} value={node}>
                {name} (node {node}
                {zone && `, ${zone}`})
              </option>
            ))}
          </select>
        </Field>
      ) : (
        <Notice tone="info" title="No learner can replace this member yet.">
          <Link to="/members/add?role=learner">Add the replacement as a learner</Link> first.
        </Notice>
      )}
      {member.health?.reachable === false && join && (
        <>
          <p>If the node is lost, you can instead start one with its name in an empty directory, which replaces it:</p>
          <Cli command={cli("serve", `--name=${member.name}`, "--join", join.peer_address)} />
        </>
      )}
    </PlanAction>
  );
}

export function Promote({ member, roster }: MemberProps): ReactNode {
  return (
    <PlanAction
      label="Promote"
      title={`Promote ${member.name} to voter`}
      roster={roster}
      plan={{ voters: [...otherVoters({ member, roster }), String(member.node)] }}
      words={["promote", argumentOf(member, roster)]}
      undo={{ possible: true, detail: "Demote the member to make it a learner again." }}
      advanced={["oneStep", "joinFirst"]}
    />
  );
}

export function Demote({ member, roster }: MemberProps): ReactNode {
  return (
    <PlanAction
      label="Demote"
      title={`Demote ${member.name} to learner`}
      roster={roster}
      plan={{ voters: otherVoters({ member, roster }), demote: [String(member.node)] }}
      words={["demote", argumentOf(member, roster)]}
      undo={{ possible: true, detail: "Promote the member to make it a voter again." }}
      advanced={["oneStep"]}
    >
      {member.servesConsole && (
        <Notice tone="info" title="This member serves the console.">
          It continues to do so as a learner.
        </Notice>
      )}
      {member.leader && <p>The member transfers leadership first.</p>}
    </PlanAction>
  );
}
