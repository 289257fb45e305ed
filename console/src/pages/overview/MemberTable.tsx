import type { ReactNode } from "react";
import { Link } from "react-router";
import { useStatus } from "../../api/cluster";
import type { Schemas } from "../../api/types";
import { Badge, Table } from "../../components";
import { formatCount, formatDuration, plural, sentence } from "../../format";

type Member = Schemas["MemberHealth"];

function Condition({ member }: { member: Member }): ReactNode {
  if (!member.reachable) {
    return <Badge tone="danger">Unreachable</Badge>;
  }
  if (member.parked != null) {
    return <Badge tone="danger">Parked</Badge>;
  }
  return member.not_ready == null ? <Badge tone="good">Ready</Badge> : <Badge tone="warning">Not ready</Badge>;
}

function RaftState({ member }: { member: Member }): ReactNode {
  const state = sentence(member.standby && member.role === "learner" ? "standby" : (member.role ?? "–"));
  return member.role === "leader" ? <Badge tone="info">{state}</Badge> : state;
}

export function MemberTable({ members }: { members: Member[] }): ReactNode {
  const registered = useStatus().data?.members;
  const zoneOf = ({ node }: Member): string => registered?.find((member) => member.node === node)?.zone ?? "–";
  return (
    <Table
      label="Members"
      rows={members}
      rowKey={(member) => member.node}
      columns={[
        { header: "Name", cell: (member) => <Link to={`/members/${member.node}`}>{member.name}</Link> },
        { header: "Status", cell: (member) => <Condition member={member} /> },
        { header: "Raft state", cell: (member) => <RaftState member={member} /> },
        { header: "Zone", cell: zoneOf },
        { header: "Address", cell: (member) => <code>{member.http_address}</code> },
        { header: "Release", cell: (member) => member.binary },
        { header: "Uptime", kind: "number", cell: (member) => formatDuration(member.process_ms) },
        { header: "Applied", kind: "number", cell: (member) => formatCount(member.applied) },
        { header: "Lag", kind: "number", cell: ({ lag }) => (lag == null ? "–" : plural(lag, "entry", "entries")) },
      ]}
    />
  );
}
