import { AlarmClock, AlarmClockCheck } from "lucide-react";
import type { ReactNode } from "react";
import { useSearchParams } from "react-router";
import { isJsonObject } from "../../api/json";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Card, Cli, Empty, Facts, Json, Loaded, RelativeTime, Table } from "../../components";
import { cli } from "../../format/shell";
import { Pager } from "./Pager";
import { TimerAction, timerKey } from "./TimerAction";

const PAGE_ROWS = 25;

type Row = Schemas["Row"];

/** Returns a field of a timer's document. Applications write these documents, so any field can have any type. */
function fieldOf(document: unknown, name: string): unknown {
  return isJsonObject(document) ? document[name] : undefined;
}

function text(value: unknown): string {
  return typeof value === "string" ? value : (JSON.stringify(value) ?? "–");
}

function time(ms: unknown): ReactNode {
  return typeof ms === "number" ? <RelativeTime ms={ms} /> : text(ms);
}

function commandOf(timer: unknown): string {
  const version = fieldOf(timer, "version");
  return `${text(fieldOf(timer, "command"))}${version === undefined ? "" : ` (version ${text(version)})`}`;
}

function Payload({ timer }: { timer: unknown }): ReactNode {
  const payload = fieldOf(timer, "payload");
  return (
    <details className="app-payload">
      <summary>
        <Json value={payload ?? null} inline />
      </summary>
      <Json value={payload ?? null} />
    </details>
  );
}

function PendingTimers({ rows, emptyTitle }: { rows: Row[]; emptyTitle: string }): ReactNode {
  return (
    <Table
      label="Pending timers"
      rows={rows}
      rowKey={timerKey}
      empty={
        <Empty icon={AlarmClock} title={emptyTitle}>
          An application sets a timer to run one of its commands at a later time.
        </Empty>
      }
      columns={[
        { header: "Key", kind: "nowrap", cell: (row) => <code title={timerKey(row)}>{timerKey(row)}</code> },
        { header: "Command", kind: "nowrap", cell: ({ document }) => commandOf(document) },
        { header: "Payload", kind: "wide", cell: ({ document }) => <Payload timer={document} /> },
        { header: "Due", kind: "number", cell: ({ document }) => time(fieldOf(document, "at_ms")) },
      ]}
    />
  );
}

function FailedTimers({ app, rows, emptyTitle }: { app: string; rows: Row[]; emptyTitle: string }): ReactNode {
  return (
    <Table
      label="Failed timers"
      rows={rows}
      rowKey={timerKey}
      empty={
        <Empty icon={AlarmClockCheck} title={emptyTitle}>
          A timer appears here if its command fails, for example with a trap or a malformed payload.
        </Empty>
      }
      detail={({ document }) => {
        const panic = fieldOf(document, "panic");
        const reason = fieldOf(document, "reason");
        return (
          <Facts
            items={[
              ["Panic", panic != null && <code>{text(panic)}</code>],
              ["Reason", reason != null && text(reason)],
              ["Payload", <Payload timer={fieldOf(document, "timer")} />],
            ]}
          />
        );
      }}
      columns={[
        { header: "Key", kind: "wide", cell: (row) => <code title={timerKey(row)}>{timerKey(row)}</code> },
        { header: "Command", kind: "nowrap", cell: ({ document }) => commandOf(fieldOf(document, "timer")) },
        {
          header: "Error",
          kind: "nowrap",
          cell: ({ document }) => <code className="text-danger">{text(fieldOf(document, "code"))}</code>,
        },
        { header: "Attempts", kind: "number", cell: ({ document }) => text(fieldOf(document, "attempts")) },
        { header: "Failed", kind: "number", cell: ({ document }) => time(fieldOf(document, "failed_at_ms")) },
        { header: "Next retry", kind: "number", cell: ({ document }) => time(fieldOf(document, "retry_at_ms")) },
        {
          header: "Actions",
          kind: "actions",
          cell: (row) => (
            <>
              <TimerAction app={app} verb="retry" row={row} />
              <TimerAction app={app} verb="cancel" row={row} />
            </>
          ),
        },
      ]}
    />
  );
}

export function TimersTab({ app, kind }: { app: string; kind: "pending" | "failed" }): ReactNode {
  const cursor = useSearchParams()[0].get("cursor") ?? undefined;
  const isFailed = kind === "failed";
  const query = useApi(isFailed ? "/v1/apps/{app}/timers/failed" : "/v1/apps/{app}/timers", {
    path: { app },
    query: { limit: PAGE_ROWS, cursor },
    exact: true,
  });
  const emptyTitle = `No ${cursor === undefined ? "" : "more "}${kind} timers`;
  const actions = isFailed && Boolean(query.data?.rows.length) && (
    <>
      <TimerAction app={app} verb="retry" />
      <TimerAction app={app} verb="cancel" />
    </>
  );
  return (
    <>
      <Card
        title={isFailed ? "Failed timers" : "Pending timers"}
        description={
          isFailed
            ? "The cluster retries these timers automatically, and at once after an upgrade."
            : "In key order, including failed timers that are waiting for a retry."
        }
        actions={actions}
        flush
      >
        <Loaded query={query}>
          {({ rows, next }) => (
            <>
              {isFailed ? <FailedTimers {...{ app, rows, emptyTitle }} /> : <PendingTimers {...{ rows, emptyTitle }} />}
              <Pager next={next} />
            </>
          )}
        </Loaded>
      </Card>
      <Cli command={isFailed ? cli("app", "timers", "failed", app) : cli("app", "show", app, "--timers")} />
    </>
  );
}
