import { Plus } from "lucide-react";
import type { ReactNode } from "react";
import { Link, useNavigate } from "react-router";
import type { Schemas } from "../../api/types";
import { Button, Card, Page, Stat, Table } from "../../components";
import { cli } from "../../format/shell";
import { Condition, describeCatchUp, describeLag, Role } from "./cells";
import { MembershipChanges } from "./MembershipChanges";
import { QuorumNotice } from "./QuorumNotice";
import { useRoster, type Member, type Roster } from "./roster";
import { Standbys } from "./Standbys";
import { describeReadyVoters, describeTolerance, toneOfTolerance } from "./Tolerance";

function Headlines({ roster }: { roster: Roster }): ReactNode {
  const { members, voters, report } = roster;
  const zones = new Set(voters.flatMap(({ zone }) => zone || []));
  const releases = [...new Set(members.flatMap(({ binary }) => binary || []))].sort();
  const tolerance = report?.overview.may_fail;
  return (
    <div className="member-stats">
      <Stat
        label="Fault tolerance"
        tone={report && toneOfTolerance(tolerance)}
        detail={report && describeReadyVoters(voters.map(({ health }) => health))}
      >
        {report ? describeTolerance(tolerance) : "–"}
      </Stat>
      <Stat label="Voters" detail={`Quorum of ${Math.floor(voters.length / 2) + 1}`}>
        {voters.length}
      </Stat>
      <Stat label="Learners" detail="Replicate, but do not vote">
        {members.length - voters.length}
      </Stat>
      <Stat label="Zones" detail={zones.size === 0 ? "No voter declares a zone" : "With at least one voter"}>
        {zones.size}
      </Stat>
      <Stat label="Release" detail={releases.length > 1 ? releases.join(", ") : "On all members"}>
        {releases.length > 1 ? "Mixed" : releases[0]}
      </Stat>
    </div>
  );
}

function Name({ member }: { member: Member }): ReactNode {
  return (
    <div className="member-name">
      <Link to={`/members/${member.node}`}>{member.name}</Link>
      <div className="muted">
        Node {member.node}
        {member.servesConsole && " · serves this console"}
      </div>
    </div>
  );
}

export function MemberList({ status }: { status: Schemas["StatusDetails"] }): ReactNode {
  const roster = useRoster(status);
  const navigate = useNavigate();
  const standby = roster.report?.overview.standby;
  return (
    <Page
      title="Members"
      description={`The nodes of cluster ${status.cluster}. Select a member to drain, replace or remove it.`}
      command={cli("members", "list")}
      actions={
        <Button
          variant="primary"
          icon={Plus}
          disabledReason={roster.blockedReason}
          onClick={() => void navigate("/members/add")}
        >
          Add member
        </Button>
      }
    >
      <Headlines roster={roster} />
      <QuorumNotice roster={roster} />
      <Card flush>
        <Table
          label="Members"
          rows={roster.members}
          rowKey={(member) => member.node}
          columns={[
            { header: "Name", cell: (member) => <Name member={member} /> },
            { header: "Status", cell: (member) => <Condition member={member} /> },
            { header: "Role", cell: (member) => <Role member={member} /> },
            { header: "Zone", cell: ({ zone }) => <div className="member-name">{zone || "–"}</div> },
            { header: "Address", cell: (member) => <code>{member.http_address}</code> },
            { header: "Release", cell: (member) => member.binary },
            { header: "Lag", kind: "number", cell: describeLag },
            { header: "Replication", kind: "number", cell: describeCatchUp },
          ]}
        />
      </Card>
      {standby && standby.standbys.length > 0 && <Standbys status={standby} />}
      {roster.blockedReason === undefined && <MembershipChanges />}
    </Page>
  );
}
