import { SearchX } from "lucide-react";
import type { ReactNode } from "react";
import { Link, useSearchParams } from "react-router";

import type { Schemas } from "../../api/types";
import { Card, Empty, Loaded, Page, Stat, Table, type Column } from "../../components";
import { formatCount, plural } from "../../format";
import { cli } from "../../format/shell";
import { DeleteGroup, ResetGroup } from "./groupActions";
import { GroupBadge, LastCommit, OffsetTable } from "./GroupTables";
import { useGroups } from "./queries";
import { lagOf, withNames } from "./source";

export function GroupPage(): ReactNode {
  const name = useSearchParams()[0].get("name") ?? "";
  const groups = useGroups({ name });
  const group = groups.data?.groups[0];
  return (
    <Page
      title={name || "Consumer group"}
      parents={[
        ["Streams and topics", "/streams"],
        ["Consumer groups", "/streams/groups"],
      ]}
      badges={group && <GroupBadge state={group.state} />}
      actions={
        group?.state && (
          <>
            <ResetGroup group={group} />
            <DeleteGroup group={group} />
          </>
        )
      }
      command={cli("group", "show", withNames([name]))}
    >
      <Loaded query={groups}>
        {() =>
          group ? (
            <GroupDetails group={group} />
          ) : (
            <Card>
              <Empty icon={SearchX} title="There is no consumer group with this name">
                <Link to="/streams/groups">Show all consumer groups</Link>
              </Empty>
            </Card>
          )
        }
      </Loaded>
    </Page>
  );
}

function GroupDetails({ group }: { group: Schemas["GroupRecord"] }): ReactNode {
  const { partitions, members } = group;
  const assigned = ({ id }: Schemas["GroupMember"]): Schemas["GroupPartition"][] =>
    partitions.filter(({ member }) => member === id);
  const columns: Column<Schemas["GroupMember"]>[] = [
    { header: "Client", cell: (member) => <div className="truncate group-client">{member.client_id}</div> },
    { header: "Member ID", kind: "wide", cell: ({ id }) => <code title={id}>{id}</code> },
    { header: "Instance ID", kind: "nowrap", cell: (member) => member.instance_id ?? "–" },
    { header: "Host", kind: "nowrap", cell: (member) => member.host.replace(/^\//, "") },
    { header: "Partitions", kind: "number", cell: (member) => formatCount(assigned(member).length) },
    { header: "Lag", kind: "number", cell: (member) => formatCount(lagOf(assigned(member))) },
  ];
  return (
    <>
      <div className="stats">
        <Stat label="Total lag" detail={`In ${plural(partitions.length, "partition")}`}>
          {formatCount(group.lag)}
        </Stat>
        <Stat label="Last commit">
          <LastCommit partitions={partitions} />
        </Stat>
        {group.state && (
          <>
            <Stat label="Members" detail={group.protocol && `Assigned by ${group.protocol}`}>
              {formatCount(members.length)}
            </Stat>
            <Stat label="Generation" detail="Increases with each rebalance">
              {formatCount(group.generation)}
            </Stat>
          </>
        )}
      </div>
      <Card title="Offsets" flush>
        <OffsetTable
          rows={partitions.map((position) => ({ group, position }))}
          by="partition"
          empty={<Empty title="No committed offsets or assigned partitions" />}
        />
      </Card>
      {group.state && (
        <Card title="Members" flush>
          <Table
            label="Members"
            columns={columns}
            rows={members}
            rowKey={({ id }) => id}
            empty={<Empty title="No members">The offsets expire after 7 days without members or commits.</Empty>}
          />
        </Card>
      )}
    </>
  );
}
