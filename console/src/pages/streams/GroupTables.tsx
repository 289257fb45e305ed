import type { ReactNode } from "react";
import { Link } from "react-router";

import type { Schemas } from "../../api/types";
import { Badge, Progress, RelativeTime, Table, type Column } from "../../components";
import { formatCount } from "../../format";
import { ResetConsumer } from "./actions";
import { groupPath, kindOfPartition, lagOf, sourcePath } from "./source";

type Group = Schemas["GroupRecord"];
type GroupPartition = Schemas["GroupPartition"];

const LISTED_TOPICS_MAX = 5;

export function GroupBadge({ state }: Pick<Group, "state">): ReactNode {
  switch (state) {
    case null:
      return <Badge>Named consumer</Badge>;
    case "empty":
      return <Badge>Empty</Badge>;
    case "stable":
      return <Badge tone="good">Stable</Badge>;
    default:
      return <Badge tone="warning">Rebalancing</Badge>;
  }
}

export function LastCommit({ partitions }: { partitions: GroupPartition[] }): ReactNode {
  const ms = partitions.reduce((latest, partition) => Math.max(latest, partition.committed_ms ?? 0), 0);
  return ms > 0 ? <RelativeTime ms={ms} /> : "Never";
}

function Lag({ partitions }: { partitions: GroupPartition[] }): ReactNode {
  const missed = partitions.reduce((sum, partition) => sum + partition.missed, 0);
  return (
    <>
      {missed > 0 && <Badge tone="danger">{formatCount(missed)} trimmed unread</Badge>}{" "}
      {formatCount(partitions.some(({ lag }) => lag != null) ? lagOf(partitions) : undefined)}
    </>
  );
}

function pathOf(partition: GroupPartition): string {
  return sourcePath({ kind: kindOfPartition(partition), name: partition.topic });
}

function Topics({ partitions }: { partitions: GroupPartition[] }): ReactNode {
  const topics = [...new Map(partitions.map((partition) => [pathOf(partition), partition.topic]))];
  return (
    <div className="row">
      {topics.slice(0, LISTED_TOPICS_MAX).map(([path, topic]) => (
        <Link key={path} className="truncate" to={path}>
          {topic}
        </Link>
      ))}
      {topics.length > LISTED_TOPICS_MAX && <span className="muted">and {topics.length - LISTED_TOPICS_MAX} more</span>}
    </div>
  );
}

/** Lists groups with their lag. If `isForOneSource` is set, the groups must have only that source's partitions. */
export function GroupTable(props: { groups: Group[]; isForOneSource?: boolean; empty: ReactNode }): ReactNode {
  const reads: Column<Group> = props.isForOneSource
    ? { header: "Partitions", kind: "number", cell: ({ partitions }) => formatCount(partitions.length) }
    : { header: "Reads", cell: ({ partitions }) => <Topics partitions={partitions} /> };
  const columns: Column<Group>[] = [
    { header: "Name", cell: ({ name }) => <Link to={groupPath(name)}>{name}</Link> },
    { header: "State", cell: ({ state }) => <GroupBadge state={state} /> },
    reads,
    { header: "Members", kind: "number", cell: (group) => formatCount(group.state && group.members.length) },
    { header: "Lag", kind: "number", cell: ({ partitions }) => <Lag partitions={partitions} /> },
    { header: "Last commit", kind: "number", cell: ({ partitions }) => <LastCommit partitions={partitions} /> },
  ];
  return (
    <Table
      label="Consumer groups"
      columns={columns}
      rows={props.groups}
      rowKey={({ name }) => name}
      empty={props.empty}
    />
  );
}

interface Offset {
  group: Group;
  position: GroupPartition;
}

interface OffsetTableProps {
  rows: Offset[];
  /** `group` lists the consumers of one stream, and `partition` the partitions of one group. */
  by: "group" | "partition";
  empty: ReactNode;
}

/** Lists committed offsets. Each links to the first record that has not been read. */
export function OffsetTable({ rows, by, empty }: OffsetTableProps): ReactNode {
  const subject: Column<Offset>[] =
    by === "group"
      ? [
          { header: "Name", cell: ({ group }) => <Link to={groupPath(group.name)}>{group.name}</Link> },
          { header: "State", cell: ({ group }) => <GroupBadge state={group.state} /> },
        ]
      : [
          { header: "Stream or topic", cell: ({ position }) => <Link to={pathOf(position)}>{position.topic}</Link> },
          { header: "Partition", kind: "number", cell: ({ position }) => position.partition },
          { header: "Client", cell: (row) => <div className="truncate group-client">{clientOf(row)}</div> },
        ];
  const columns: Column<Offset>[] = [
    ...subject,
    { header: "Committed", kind: "number", cell: ({ position }) => <Committed position={position} /> },
    { header: "End", kind: "number", cell: ({ position }) => formatCount(position.end) },
    { header: "Progress", cell: ({ position }) => <Consumed position={position} /> },
    { header: "Lag", kind: "number", cell: ({ position }) => <Lag partitions={[position]} /> },
    { header: "Last commit", kind: "number", cell: ({ position }) => <LastCommit partitions={[position]} /> },
    {
      header: "Actions",
      kind: "actions",
      cell: (row) =>
        kindOfPartition(row.position) === "stream" && row.position.offset != null && <ResetConsumer {...row} />,
    },
  ];
  const rowKey = ({ group, position }: Offset): string => `${position.stream} ${group.name}`;
  return <Table label="Offsets" columns={columns} rows={rows} rowKey={rowKey} empty={empty} />;
}

function clientOf({ group, position }: Offset): string {
  return group.members.find(({ id }) => id === position.member)?.client_id ?? "–";
}

function Committed({ position }: { position: GroupPartition }): ReactNode {
  const { offset, start, partition } = position;
  if (offset == null) {
    return "–";
  }
  const to = `${pathOf(position)}?partition=${partition}&from=${Math.max(offset, start)}&order=oldest`;
  return <Link to={to}>{formatCount(offset)}</Link>;
}

function Consumed({ position: { start, end, lag } }: { position: GroupPartition }): ReactNode {
  const retained = Math.max(end - start, 1);
  return (
    lag != null && <Progress label="Read so far" value={retained - lag} total={retained} tone={lag ? "info" : "good"} />
  );
}
