import { Waves } from "lucide-react";
import type { ReactNode } from "react";
import { Link, useSearchParams } from "react-router";

import { Badge, Card, Empty, Loaded, Page, Table, Tabs, type Column } from "../../components";
import { formatBytes, formatCompact, formatCount } from "../../format";
import { cli } from "../../format/shell";
import { CreateTopic } from "./actions";
import { GroupTable } from "./GroupTables";
import { useGroups, useRates, useSources } from "./queries";
import { isCompacted, kindOfPartition, sourcePath, total, typeOf, type Source } from "./source";

/** The maximum number of rows in a list. A cluster can have thousands of topics and groups. */
const ROWS_MAX = 200;

function ListPage({ command, children }: { command: string; children: ReactNode }): ReactNode {
  const [search, setSearch] = useSearchParams();
  return (
    <Page
      title="Streams and topics"
      description="The events that applications emit, plain Kafka topics, and their consumers"
      actions={<CreateTopic />}
      command={command}
    >
      <Tabs
        tabs={[
          ["Streams and topics", "/streams"],
          ["Consumer groups", "/streams/groups"],
        ]}
      />
      <Card flush>
        <div className="records-toolbar">
          <input
            type="search"
            size={32}
            aria-label="Filter by name"
            placeholder="Filter by name"
            value={search.get("q") ?? ""}
            onChange={({ target }) => setSearch(target.value === "" ? {} : { q: target.value }, { replace: true })}
          />
        </div>
        {children}
      </Card>
    </Page>
  );
}

/** Applies the URL's filter and the limit on rows. */
function Filtered<T extends { name: string }>(props: { all: T[]; children: (rows: T[]) => ReactNode }): ReactNode {
  const filter = useSearchParams()[0].get("q") ?? "";
  const matches = props.all.filter(({ name }) => name.toLowerCase().includes(filter.toLowerCase()));
  if (matches.length === 0 && props.all.length > 0) {
    return <Empty title="No name matches the filter" />;
  }
  return (
    <>
      {matches.length > ROWS_MAX && (
        <p className="muted records-status">
          Showing the first {ROWS_MAX} of {formatCount(matches.length)}. Use the filter to find the others.
        </p>
      )}
      {props.children(matches.slice(0, ROWS_MAX))}
    </>
  );
}

export function SourceList(): ReactNode {
  const sources = useSources();
  const rateOf = useRates(sources);
  // The lag of each group, by the path of the source that it reads.
  const lags = new Map<string, Map<string, number>>();
  for (const group of useGroups().data?.groups ?? []) {
    for (const partition of group.partitions) {
      const path = sourcePath({ kind: kindOfPartition(partition), name: partition.topic });
      const byGroup = lags.get(path) ?? new Map<string, number>();
      lags.set(path, byGroup.set(group.name, (byGroup.get(group.name) ?? 0) + (partition.lag ?? 0)));
    }
  }
  const lagsOf = (source: Source): number[] => [...(lags.get(sourcePath(source))?.values() ?? [])];
  const columns: Column<Source>[] = [
    { header: "Name", kind: "wide", cell: (source) => <Link to={sourcePath(source)}>{source.name}</Link> },
    { header: "Type", cell: (source) => <SourceBadge source={source} /> },
    { header: "Offsets", kind: "number", cell: offsets },
    { header: "Retained", kind: "number", cell: retainedCount },
    { header: "Per second", kind: "number", cell: (source) => formatCompact(rateOf(source.partitions)) },
    { header: "Size", kind: "number", cell: (source) => formatBytes(total(source, ({ bytes }) => bytes)) },
    { header: "Consumers", kind: "number", cell: (source) => formatCount(lagsOf(source).length) },
    {
      header: "Highest lag",
      kind: "number",
      cell: (source) => formatCount(lagsOf(source).length > 0 ? Math.max(...lagsOf(source)) : undefined),
    },
  ];
  const empty = (
    <Empty icon={Waves} title="No streams or topics">
      Install an application that emits events, or create a topic.
    </Empty>
  );
  return (
    <ListPage command={`${cli("stream", "list")}; ${cli("topic", "list")}`}>
      <Loaded query={sources}>
        {(all) => (
          <Filtered all={all}>
            {(rows) => (
              <Table label="Streams and topics" columns={columns} rows={rows} rowKey={sourcePath} empty={empty} />
            )}
          </Filtered>
        )}
      </Loaded>
    </ListPage>
  );
}

export function SourceBadge({ source }: { source: Source }): ReactNode {
  return <Badge tone={source.kind === "topic" ? "info" : "neutral"}>{typeOf(source)}</Badge>;
}

export function offsets({ partitions }: Source): string {
  const [only] = partitions;
  if (!only || partitions.length > 1) {
    return `${formatCount(partitions.length)} partitions`;
  }
  return only.start === only.end ? "–" : `${formatCount(only.start)} to ${formatCount(only.end - 1)}`;
}

/** Formats the number of retained records. For a compacted topic, only an upper bound is known. */
export function retainedCount(source: Source): string {
  const count = total(source, ({ start, end }) => end - start);
  return `${isCompacted(source) && count > 0 ? "≤ " : ""}${formatCount(count)}`;
}

export function GroupList(): ReactNode {
  const empty = (
    <Empty title="No consumer groups">
      A group appears when a Kafka consumer joins it, or when a named consumer commits an offset.
    </Empty>
  );
  return (
    <ListPage command={cli("group", "list")}>
      <Loaded query={useGroups()}>
        {({ groups }) => <Filtered all={groups}>{(rows) => <GroupTable groups={rows} empty={empty} />}</Filtered>}
      </Loaded>
    </ListPage>
  );
}
