import { ServerOff } from "lucide-react";
import type { ReactNode } from "react";
import { Link, useParams } from "react-router";
import { Charts } from "../../activity/Charts";
import type { Schemas } from "../../api/types";
import { Badge, Card, Empty, Facts, Message, Notice, Page } from "../../components";
import { formatCount, formatDuration } from "../../format";
import { cli } from "../../format/shell";
import { Condition, describeCatchUp, describeLag, Role } from "./cells";
import { Maintenance, TransferLeadership } from "./maintenance";
import { Demote, Promote, Remove, Replace, type MemberProps } from "./membership";
import { QuorumNotice } from "./QuorumNotice";
import { useRoster } from "./roster";

const PARENTS: [string, string][] = [["Members", "/members"]];

function Operation({ title, action, children }: { title: string; action: ReactNode; children: string }): ReactNode {
  return (
    <li>
      <div>
        <strong>{title}</strong>
        <div className="muted">{children}</div>
      </div>
      {action}
    </li>
  );
}

function Operations(props: MemberProps): ReactNode {
  const { voter, drained } = props.member;
  return (
    <ul className="member-operations">
      {voter && (
        <Operation title="Leadership" action={<TransferLeadership {...props} />}>
          Transfer leadership to this member.
        </Operation>
      )}
      <Operation title="Maintenance" action={<Maintenance {...props} />}>
        {drained ? "The member is drained, and can be stopped." : "Drain the member before you stop it."}
      </Operation>
      <Operation title="Role" action={voter ? <Demote {...props} /> : <Promote {...props} />}>
        {voter ? "Make it a learner, which replicates without voting." : "Make it a voter."}
      </Operation>
      {voter && (
        <Operation title="Replacement" action={<Replace {...props} />}>
          Exchange it for a learner in one change.
        </Operation>
      )}
      <Operation title="Removal" action={<Remove {...props} />}>
        Remove it permanently. It may be offline.
      </Operation>
    </ul>
  );
}

export function MemberPage({ status }: { status: Schemas["StatusDetails"] }): ReactNode {
  const { node } = useParams();
  const roster = useRoster(status);
  const member = roster.members.find((candidate) => String(candidate.node) === node);
  if (member === undefined) {
    return (
      <Page title="Unknown member" parents={PARENTS}>
        <Card>
          <Empty icon={ServerOff} title="The cluster has no member with this id">
            <p>It may have been removed.</p>
            <Link to="/members">List the members</Link>
          </Empty>
        </Card>
      </Page>
    );
  }
  const { health } = member;
  const findings = roster.report?.findings.filter((finding) => finding.node === member.node) ?? [];
  return (
    <Page
      title={member.name}
      parents={PARENTS}
      badges={
        <>
          <Condition member={member} />
          {member.servesConsole && <Badge>Serves this console</Badge>}
        </>
      }
      command={cli("members", "list")}
    >
      {findings.map(({ severity, cause, remedy }, position) => (
        <Notice key={position} tone={severity === "critical" ? "danger" : severity} title={<Message text={cause} />}>
          <Message text={remedy} />
        </Notice>
      ))}
      <QuorumNotice roster={roster} />
      <div className="columns">
        <Card title="Details">
          <Facts
            items={[
              ["Node id", member.node],
              ["Role", <Role member={member} />],
              ["Zone", member.zone || "–"],
              ["Release", member.binary],
              ["HTTP address", <code>{member.http_address}</code>],
              ["Peer address", <code>{member.peer_address}</code>],
              ["Uptime", formatDuration(health?.process_ms)],
              ["Applied index", formatCount(health?.applied)],
              ["Lag", describeLag(member)],
              ["Replication", describeCatchUp(member)],
              ["Not ready", health?.not_ready != null && <Message text={health.not_ready} />],
            ]}
          />
        </Card>
        <Card title="Operations" flush>
          <Operations key={member.node} member={member} roster={roster} />
        </Card>
      </div>
      <Charts node={member.node} />
    </Page>
  );
}
