import { SearchX } from "lucide-react";
import type { ReactNode } from "react";
import { Link, Navigate, Route, Routes, useParams } from "react-router";

import type { Schemas } from "../../api/types";
import { Card, Cli, Empty, Facts, Loaded, Page, Stat, Table, Tabs, type Column } from "../../components";
import { formatBytes, formatCompact, formatCount, plural, sentence } from "../../format";
import { cli } from "../../format/shell";
import { DeleteTopic, TrimStream } from "./actions";
import { GroupTable, OffsetTable } from "./GroupTables";
import { offsets, retainedCount, SourceBadge } from "./Lists";
import { useGroups, useRates, useSources, type RateOf } from "./queries";
import { Records } from "./Records";
import { SearchTab } from "./search/SearchTab";
import { lagOf, nounOf, partitionsIn, sourcePath, total, type Source, type SourceKind } from "./source";

export function SourcePage({ kind }: { kind: SourceKind }): ReactNode {
  const name = useParams().name ?? "";
  const sources = useSources();
  const rateOf = useRates(sources);
  const source = sources.data?.find((one) => one.kind === kind && one.name === name);
  const first = source?.partitions[0];
  return (
    <Page
      title={name}
      parents={[["Streams and topics", "/streams"]]}
      badges={source && <SourceBadge source={source} />}
      actions={first && (kind === "topic" ? <DeleteTopic name={name} /> : <TrimStream stream={first} />)}
    >
      <Loaded query={sources}>
        {() =>
          source ? (
            <SourceViews key={first?.name} source={source} rateOf={rateOf} />
          ) : (
            <Card>
              <Empty icon={SearchX} title={`There is no ${kind} with this name`}>
                <Link to="/streams">Show all streams and topics</Link>
              </Empty>
            </Card>
          )
        }
      </Loaded>
    </Page>
  );
}

function SourceViews({ source, rateOf }: { source: Source; rateOf: RateOf }): ReactNode {
  const [path, nouns, isTopic] = [sourcePath(source), `${nounOf(source)}s`, source.kind === "topic"];
  const groups = useGroups({ topic: source.name });
  const readers = (groups.data?.groups ?? [])
    .map((group) => ({ ...group, partitions: partitionsIn(group, source) }))
    .filter((group) => group.partitions.length > 0);
  const lags = readers.map((group) => lagOf(group.partitions));
  const tabs: [string, string][] = [
    [sentence(nouns), path],
    ["Search", `${path}/search`],
    [isTopic ? "Consumer groups" : "Consumers", `${path}/consumers`],
  ];
  const hasRange = source.partitions.length === 1 && total(source, ({ start, end }) => end - start) > 0;
  return (
    <>
      <div className="stats">
        <Stat
          label={`Retained ${nouns}`}
          detail={hasRange ? `Offsets ${offsets(source)}` : isTopic && plural(source.partitions.length, "partition")}
        >
          {retainedCount(source)}
        </Stat>
        <Stat label={`${sentence(nouns)} per second`} detail="Over the last 10 seconds">
          {formatCompact(rateOf(source.partitions))}
        </Stat>
        <Stat label="Size" detail="On this node">
          {formatBytes(total(source, ({ bytes }) => bytes))}
        </Stat>
        <Stat label="Highest lag" detail={groups.data && plural(readers.length, isTopic ? "group" : "consumer")}>
          {formatCount(lags.length > 0 ? Math.max(...lags) : undefined)}
        </Stat>
      </div>
      <Tabs tabs={isTopic ? [...tabs, ["Partitions and configuration", `${path}/partitions`]] : tabs} />
      <Routes>
        <Route index element={<Records source={source} />} />
        <Route path="search" element={<SearchTab source={source} />} />
        <Route
          path="consumers"
          element={
            <>
              <Card flush>
                <Loaded query={groups}>{() => <Readers source={source} groups={readers} />}</Loaded>
              </Card>
              <Cli command={cli("group", "list", `--topic=${source.name}`)} />
            </>
          }
        />
        {isTopic && <Route path="partitions" element={<Partitions source={source} rateOf={rateOf} />} />}
        <Route path="*" element={<Navigate to={path} replace />} />
      </Routes>
    </>
  );
}

function Readers({ source, groups }: { source: Source; groups: Schemas["GroupRecord"][] }): ReactNode {
  if (source.kind === "topic") {
    const empty = <Empty title="No consumer groups">A group appears here when it starts to read this topic.</Empty>;
    return <GroupTable groups={groups} isForOneSource empty={empty} />;
  }
  const rows = groups.flatMap((group) => group.partitions.map((position) => ({ group, position })));
  const empty = (
    <Empty title="No consumers">
      <p>A consumer appears here when it commits an offset.</p>
      <Cli command={cli("tail", source.name, "--consumer", "example")} />
    </Empty>
  );
  return <OffsetTable rows={rows} by="group" empty={empty} />;
}

function Partitions({ source, rateOf }: { source: Source; rateOf: RateOf }): ReactNode {
  const rows = source.partitions.map((partition, number) => ({ ...partition, number }));
  const columns: Column<(typeof rows)[number]>[] = [
    {
      header: "Partition",
      cell: ({ number }) => <Link to={`${sourcePath(source)}?partition=${number}`}>Partition {number}</Link>,
    },
    { header: "First offset", kind: "number", cell: ({ start }) => formatCount(start) },
    { header: "Next offset", kind: "number", cell: ({ end }) => formatCount(end) },
    { header: "Retained", kind: "number", cell: (row) => retainedCount({ ...source, partitions: [row] }) },
    { header: "Per second", kind: "number", cell: (row) => formatCompact(rateOf([row])) },
    { header: "Size", kind: "number", cell: ({ bytes }) => formatBytes(bytes) },
  ];
  const configs = Object.entries(source.configs);
  return (
    <>
      <Card title="Partitions" flush>
        <Table label="Partitions" columns={columns} rows={rows} rowKey={({ name }) => name} />
      </Card>
      <Card title="Configuration" description="Settings that are not listed have their default values.">
        {configs.length > 0 ? <Facts items={configs} /> : <p>This topic retains records for 7 days.</p>}
      </Card>
      <Cli command={`${cli("topic", "list")}; ${cli("stream", "list")}`} />
    </>
  );
}
