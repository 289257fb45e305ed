/** The members, combined from the node's catalog, the leader's replication progress and the health report. */

import { useHealth } from "../../api/cluster";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";

type Registered = Schemas["Member"];

export interface Member extends Registered {
  /** Absent until the first health report includes the member. */
  health?: Schemas["MemberHealth"];
  standby: boolean;
  /** Whether the leader may make this learner a voter to restore the desired topology. */
  spare: boolean;
  /** Whether this member responds to the console's requests. */
  servesConsole: boolean;
}

export interface Roster {
  members: Member[];
  voters: Member[];
  report?: Schemas["HealthReport"];
  /** The reason why the membership cannot be changed now. */
  blockedReason?: string;
}

export function useRoster(status: Schemas["StatusDetails"]): Roster {
  const report = useHealth().data;
  const hasLeader = status.leader != null && (report === undefined || report.overview.leader != null);
  // Only the leader knows how many bytes a member lacks. The request waits if there is no leader.
  const asksLeader = hasLeader && status.leader !== status.node;
  const fromLeader = useApi("/v1/members", { query: { from_leader: true }, timeoutMs: 5000 }, { enabled: asksLeader });
  const replicated = asksLeader && fromLeader.isSuccess ? fromLeader.data.members : status.members;
  const members = status.members.map((member) => {
    const progress = replicated.find(({ node }) => node === member.node);
    return {
      ...member,
      leader: member.leader && hasLeader,
      matched: progress?.matched,
      lacks_bytes: progress?.lacks_bytes,
      caught_up_in_seconds: progress?.caught_up_in_seconds,
      health: report?.overview.members.find(({ node }) => node === member.node),
      standby: status.standby?.standbys.some(({ node }) => node === member.node) ?? false,
      spare: status.topology?.spares.includes(member.node) ?? false,
      servesConsole: member.node === status.node,
    };
  });
  let blockedReason;
  if (!hasLeader) {
    blockedReason = "This requires a leader with a quorum.";
  } else if (status.level < 2) {
    blockedReason = "This requires cluster level 2.";
  }
  return { members, voters: members.filter((member) => member.voter), report, blockedReason };
}

/** Returns the argument that identifies a member in a CLI command: its name, or its id if the name is ambiguous. */
export function argumentOf(member: Member, { members }: Roster): string {
  const isShared = members.some((other) => other.node !== member.node && other.name === member.name);
  return isShared ? String(member.node) : member.name;
}

/** Returns whether a member can currently contribute to a quorum. */
export function isUp({ health }: Member): boolean {
  return health === undefined || (health.reachable && health.parked == null);
}

/**
 * Returns the number of further failures that `voters` voters tolerate while `up` and `added` new ones run, or null if
 * they have no quorum. As in the health report, a voter that is not ready adds no tolerance.
 */
export function mayFail(voters: number, up: Member[], added = 0): number | null {
  const majority = Math.floor(voters / 2) + 1;
  const ready = up.filter(({ health }) => health?.not_ready == null);
  return up.length + added < majority ? null : Math.max(0, ready.length + added - majority);
}
