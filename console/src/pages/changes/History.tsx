import type { ReactNode } from "react";
import type { Schemas } from "../../api/types";
import { Card, Table } from "../../components";
import { formatCount, formatTime, sentence } from "../../format";

/** The events whose text starts with a node's name. */
const NODE_EVENTS = ["node_ready", "node_failed", "rows_verified"];

export function History({ events }: { events: Schemas["ChangeEvent"][] }): ReactNode {
  return (
    <Card title="History" flush>
      <Table
        label="History"
        rows={events}
        rowKey={(_event, position) => position}
        columns={[
          { header: "Time", kind: "nowrap", cell: (event) => formatTime(event.time_ms) },
          { header: "Entry", kind: "number", cell: (event) => formatCount(event.index) },
          {
            header: "Event",
            cell: ({ code, what }) => (NODE_EVENTS.includes(code ?? "") ? `Node ${what}` : sentence(what)),
          },
        ]}
      />
    </Card>
  );
}
