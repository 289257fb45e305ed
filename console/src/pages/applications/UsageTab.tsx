import type { ReactNode } from "react";
import { Link } from "react-router";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Badge, Card, Cli, Empty, Loaded, Progress, RelativeTime, Table } from "../../components";
import { formatCount } from "../../format";
import { cli } from "../../format/shell";
import { acceptedVersions, activeVersion, upcastTarget, type Application, type Command } from "./manifest";

/** The node scans the application's timers for each request. */
const POLL_MS = 10_000;

type Usage = Schemas["ApplicationUsage"];

interface Row {
  command: string;
  version: number;
  /** The payload version that the code receives, if the active version accepts the command. */
  target?: number;
  count: number;
  lastMs?: number;
  timers: number;
}

/** Returns a row for each payload version that is accepted, was ever sent or has pending timers. */
function rowsOf(commands: Command[], usage: Usage): Row[] {
  const rows = new Map<string, Row>();
  const rowOf = (command: string, version: number): Row => {
    const row = rows.get(`${command} ${version}`) ?? { command, version, count: 0, timers: 0 };
    rows.set(`${command} ${version}`, row);
    return row;
  };
  for (const command of commands) {
    for (const version of acceptedVersions(command)) {
      rowOf(command.name, version).target = upcastTarget(command, version);
    }
  }
  for (const { command, version, count, last_ms } of usage.commands) {
    Object.assign(rowOf(command, version), { count, lastMs: last_ms });
  }
  for (const { command, version, pending } of usage.timers ?? []) {
    rowOf(command, version).timers = pending;
  }
  return [...rows.values()];
}

function Acceptance({ row: { version, target } }: { row: Row }): ReactNode {
  if (target === undefined) {
    return <Badge tone="warning">Not accepted</Badge>;
  }
  return target === version ? <Badge tone="good">Accepted</Badge> : <Badge tone="info">Upcast to {target}</Badge>;
}

function Commands({ application, usage }: { application: Application; usage: Usage }): ReactNode {
  const rows = rowsOf(activeVersion(application)?.manifest.commands ?? [], usage);
  const total = rows.reduce((sum, { count }) => sum + count, 0);
  return (
    <Card title="Commands" description="The counts include refused and failed commands." flush>
      <Table
        label="Command usage"
        rows={rows}
        rowKey={(_row, position) => position}
        empty={<Empty title="This application has no commands" />}
        columns={[
          { header: "Command", cell: ({ command }) => command },
          { header: "Payload version", cell: ({ version }) => version },
          { header: "Status", cell: (row) => <Acceptance row={row} /> },
          { header: "Sent", kind: "number", cell: ({ count }) => formatCount(count) },
          {
            header: "Share",
            cell: (row) => <Progress label={`Share of ${row.command}`} value={row.count} total={total} />,
          },
          {
            header: "Pending timers",
            kind: "number",
            cell: ({ timers }) => `${formatCount(timers)}${usage.timers_truncated ? "+" : ""}`,
          },
          {
            header: "Last sent",
            kind: "number",
            cell: ({ lastMs }) => (lastMs === undefined ? "Never" : <RelativeTime ms={lastMs} />),
          },
        ]}
      />
    </Card>
  );
}

function Consumers({ consumers }: { consumers: Schemas["ConsumerUsage"][] }): ReactNode {
  return (
    <Card title="Consumers" flush>
      <Table
        label="Consumers"
        rows={consumers}
        rowKey={(_consumer, position) => position}
        empty={<p className="app-none muted">No named consumer reads this application’s streams.</p>}
        columns={[
          { header: "Consumer", cell: ({ name }) => name },
          { header: "Stream", cell: ({ stream }) => <Link to={`/streams/stream/${stream}`}>{stream}</Link> },
          {
            header: "Event version",
            cell: ({ event_version, pinned }) => `${event_version}, ${pinned ? "pinned" : "as emitted"}`,
          },
          { header: "Last commit", kind: "number", cell: ({ last_ms }) => <RelativeTime ms={last_ms} /> },
        ]}
      />
    </Card>
  );
}

export function UsageTab({ application }: { application: Application }): ReactNode {
  const query = useApi("/v1/apps/{app}/usage", { path: { app: application.name } }, { pollMs: POLL_MS });
  return (
    <>
      <Loaded query={query}>
        {(usage) => (
          <>
            <Commands application={application} usage={usage} />
            <Consumers consumers={usage.consumers ?? []} />
          </>
        )}
      </Loaded>
      <Cli command={cli("app", "show", application.name, "--usage")} />
    </>
  );
}
