/** A member's attributes, as the table and the member's page show them. */

import type { ReactNode } from "react";
import { Badge } from "../../components";
import { formatBytes, formatDuration, plural } from "../../format";
import type { Member } from "./roster";

export function Condition({ member }: { member: Member }): ReactNode {
  const { health } = member;
  if (health?.reachable === false) {
    return <Badge tone="danger">Unreachable</Badge>;
  }
  if (health?.parked != null) {
    return <Badge tone="danger">Parked</Badge>;
  }
  if (member.drained) {
    return <Badge tone="warning">Drained</Badge>;
  }
  if (!member.voter && !member.learner && !member.spare && !member.standby) {
    return <Badge tone="info">Catching up</Badge>;
  }
  if (health === undefined) {
    return <Badge>Checking</Badge>;
  }
  return health.not_ready == null ? <Badge tone="good">Ready</Badge> : <Badge tone="warning">Not ready</Badge>;
}

export function Role({ member }: { member: Member }): ReactNode {
  if (member.leader) {
    return <Badge tone="info">Leader</Badge>;
  }
  if (member.standby) {
    return "Standby";
  }
  if (member.spare) {
    return "Spare";
  }
  return member.voter ? "Voter" : member.learner ? "Learner" : "Joining";
}

/** Describes the committed entries that the member has not applied. */
export function describeLag({ health }: Member): string {
  return health?.lag == null ? "–" : plural(health.lag, "entry", "entries");
}

/** Describes the log that the leader still has to send to the member. */
export function describeCatchUp(member: Member): string {
  const { lacks_bytes: bytes, caught_up_in_seconds: seconds } = member;
  if (member.leader || bytes == null) {
    return "–";
  }
  if (bytes === 0) {
    return "Caught up";
  }
  return seconds ? `${formatBytes(bytes)}, about ${formatDuration(seconds * 1000)}` : `${formatBytes(bytes)} to send`;
}
