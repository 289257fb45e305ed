import { Send } from "lucide-react";
import type { ReactNode } from "react";
import { useSearchParams } from "react-router";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Badge, Card, Cli, Empty, Facts, Json, Loaded, Notice, RelativeTime, Table } from "../../components";
import { cli } from "../../format/shell";
import { CallAction } from "./CallAction";
import { Pager } from "./Pager";

const PAGE_ROWS = 25;

type Call = Schemas["CallRecord"];

function Collapsed({ value }: { value: unknown }): ReactNode {
  return (
    <details className="app-payload">
      <summary>
        <Json value={value} inline />
      </summary>
      <Json value={value} />
    </details>
  );
}

function Details({ call }: { call: Call }): ReactNode {
  const { failure, last_error } = call;
  const error = failure ? [failure.code, failure.message].filter(Boolean).join(": ") : last_error;
  return (
    <Facts
      items={[
        [failure ? "Error" : "Last error", error != null && <code className="text-danger">{error}</code>],
        ["Idempotency key", <code>{call.id}</code>],
        ["Request", <Collapsed value={call.request} />],
        ["Result", failure && <Collapsed value={failure.result} />],
      ]}
    />
  );
}

function Calls({ app, calls, emptyTitle }: { app: string; calls: Call[]; emptyTitle: string }): ReactNode {
  return (
    <Table
      label="Calls"
      rows={calls}
      rowKey={({ key }) => key}
      empty={
        <Empty icon={Send} title={emptyTitle}>
          A call is an HTTP request from an application to another system. It is listed until it has ended.
        </Empty>
      }
      detail={(call) => <Details call={call} />}
      columns={[
        { header: "Key", kind: "wide", cell: ({ key }) => <code title={key}>{key}</code> },
        { header: "Endpoint", kind: "nowrap", cell: ({ endpoint }) => endpoint },
        {
          header: "State",
          kind: "nowrap",
          cell: ({ failure }) => (failure ? <Badge tone="danger">Failed</Badge> : <Badge>Pending</Badge>),
        },
        { header: "Requested", kind: "number", cell: (call) => <RelativeTime ms={call.requested_at_ms} /> },
        {
          header: "Deadline",
          kind: "number",
          cell: (call) => (call.failure ? "–" : <RelativeTime ms={call.deadline_ms} />),
        },
        {
          header: "Actions",
          kind: "actions",
          cell: (call) => (
            <>
              <CallAction app={app} verb="retry" call={call} />
              <CallAction app={app} verb="cancel" call={call} />
            </>
          ),
        },
      ]}
    />
  );
}

function PauseNotice(): ReactNode {
  const { paused, paused_endpoints: endpoints = [] } = useApi("/v1/calls", {}).data ?? {};
  if (!paused && endpoints.length === 0) {
    return null;
  }
  return (
    <Notice tone="warning" title={paused ? "All calls are paused" : `Calls to ${endpoints.join(", ")} are paused`}>
      An operator can resume them with <code>seachange call resume</code>.
    </Notice>
  );
}

export function CallsTab({ app, failed }: { app: string; failed: boolean }): ReactNode {
  const cursor = useSearchParams()[0].get("cursor") ?? undefined;
  const query = useApi("/v1/apps/{app}/calls", {
    path: { app },
    query: { limit: PAGE_ROWS, cursor, failed },
    exact: true,
  });
  const emptyTitle = `No ${cursor === undefined ? "" : "more "}${failed ? "failed " : ""}calls`;
  return (
    <>
      <PauseNotice />
      <Card
        title={failed ? "Failed calls" : "Pending and failed calls"}
        description="A call has failed if the application has not accepted its result."
        flush
      >
        <Loaded query={query}>
          {({ calls, next }) => (
            <>
              <Calls {...{ app, calls, emptyTitle }} />
              <Pager next={next} />
            </>
          )}
        </Loaded>
      </Card>
      <Cli command={cli("call", "list", app, failed && "--failed")} />
    </>
  );
}
