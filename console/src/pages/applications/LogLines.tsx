import { Pause, Play } from "lucide-react";
import { useState, type ReactNode } from "react";
import { useSearchParams } from "react-router";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Badge, Button, Card, Checkbox, Empty, Loaded, Table, type Column } from "../../components";
import { formatClock, formatCount } from "../../format";

export const UNDECLARED = <em className="muted">Undeclared</em>;

const COLUMNS: Column<Schemas["ApplicationLogLine"]>[] = [
  { header: "Time", kind: "nowrap", cell: ({ time_ms }) => <span className="muted">{formatClock(time_ms)}</span> },
  { header: "Entry", kind: "number", cell: ({ index }) => formatCount(index) },
  { header: "Version", kind: "number", cell: ({ version }) => version },
  { header: "Command", kind: "nowrap", cell: ({ command }) => command ?? UNDECLARED },
  {
    header: "Message",
    kind: "wide",
    cell: ({ failure, text }) => (
      <div className="log-line">
        {failure !== null && <Badge tone="danger">{failure}</Badge>}
        <code>{text}</code>
      </div>
    ),
  },
];

export function LogLines({ app, commands }: { app: string; commands: string[] }): ReactNode {
  const [search, setSearch] = useSearchParams();
  const [command, failures] = [search.get("command") ?? "", search.get("failures") === "true"];
  const [isPaused, setIsPaused] = useState(false);
  const query = useApi(
    "/v1/apps/{app}/logs",
    { path: { app }, query: { command: command || undefined, failures } },
    { pollMs: isPaused ? false : undefined },
  );
  const filter = (name: string, value: string): void =>
    setSearch({ ...Object.fromEntries(search), [name]: value }, { replace: true });
  return (
    <Card
      title="Recent log lines"
      description="The latest lines and failures of each command, newest first."
      flush
      actions={
        <>
          <Checkbox
            label="Only failures"
            checked={failures}
            onChange={(checked) => filter("failures", String(checked))}
          />
          <select aria-label="Command" value={command} onChange={({ target }) => filter("command", target.value)}>
            {[...new Set(["", ...commands, command])].map((name) => (
              <option key={name} value={name}>
                {name || "All commands"}
              </option>
            ))}
          </select>
          <Button icon={isPaused ? Play : Pause} onClick={() => setIsPaused(!isPaused)}>
            {isPaused ? "Resume" : "Pause"}
          </Button>
        </>
      }
    >
      <Loaded query={query}>
        {({ lines }) => (
          <Table
            label="Log lines"
            columns={COLUMNS}
            rows={lines}
            rowKey={(_line, position) => position}
            empty={<Empty title={failures ? "No recent failures" : "No recent log lines"} />}
          />
        )}
      </Loaded>
    </Card>
  );
}
