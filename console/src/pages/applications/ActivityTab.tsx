import type { ReactNode } from "react";
import { Link } from "react-router";
import { apiUrl } from "../../api/client";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Card, Cli, Empty, Loaded, Notice, Table, type Column } from "../../components";
import { Permitted } from "../../components/Permitted";
import { formatCount, formatDuration } from "../../format";
import { curl } from "../../format/shell";
import { LogLines, UNDECLARED } from "./LogLines";

const ROUTE = "/v1/apps/{app}/activity";

const COLUMNS: Column<Schemas["CommandActivity"]>[] = [
  {
    header: "Command",
    cell: ({ command }) =>
      command === null ? UNDECLARED : <Link to={`?command=${encodeURIComponent(command)}`}>{command}</Link>,
  },
  { header: "Runs", kind: "number", cell: ({ runs }) => formatCount(runs) },
  { header: "Refusals", kind: "number", cell: ({ refusals }) => formatCount(refusals) },
  {
    header: "Failures",
    kind: "number",
    cell: ({ failures }) => (failures > 0 ? <strong className="text-danger">{formatCount(failures)}</strong> : 0),
  },
  { header: "Latency p50", kind: "number", cell: ({ p50_us }) => formatDuration(p50_us && p50_us / 1000) },
  { header: "Latency p99", kind: "number", cell: ({ p99_us }) => formatDuration(p99_us && p99_us / 1000) },
];

export function ActivityTab({ app }: { app: string }): ReactNode {
  const query = useApi(ROUTE, { path: { app } });
  return (
    <Loaded query={query}>
      {({ node_name, commands, truncated }) => (
        <>
          {truncated && (
            <Notice tone="warning">
              Commands may be missing, because the node has reached its limit of recorded command names.
            </Notice>
          )}
          <Card
            title="Commands in the last hour"
            description={`Applied by member ${node_name} since it started. Latency is the execution time, without queueing and replication.`}
            flush
          >
            <Table
              label="Commands"
              columns={COLUMNS}
              rows={commands}
              rowKey={({ command }) => command ?? ""}
              empty={<Empty title="No recent commands" />}
            />
          </Card>
          <Permitted permission={`read ${app} *`} purpose="read this application’s log lines">
            <LogLines app={app} commands={commands.flatMap(({ command }) => command ?? [])} />
          </Permitted>
          <Cli command={curl("GET", apiUrl(ROUTE, { app }))} />
        </>
      )}
    </Loaded>
  );
}
