import type { ReactNode } from "react";
import { Link } from "react-router";
import { Card, StageBadge, Table } from "../../components";
import { CopyState } from "./CopyCard";
import type { Local } from "./pair";

/** Lists the migrations and takeovers in this cluster's log. */
export function History({ local }: { local: Local }): ReactNode {
  const migrations = local.migrations.map((record) => ({
    id: record.id,
    kind: "Migration",
    source:
      record.from.length > 0 ? <code>{record.cluster}</code> : record.engine === "topics" ? "Kafka" : "Uploaded rows",
    state: <CopyState record={record} />,
    subject: record.application,
  }));
  const takeovers = local.takeovers.map(({ id, cluster, stage, left_behind: excluded = [] }) => ({
    id,
    kind: "Takeover",
    source: <code>{cluster}</code>,
    state: <StageBadge stage={stage} />,
    subject: excluded.length === 0 ? "All clients" : `All clients, without ${excluded.join(", ")}`,
  }));
  const rows = [...migrations, ...takeovers].sort((a, b) => b.id - a.id);
  if (rows.length === 0) {
    return null;
  }
  return (
    <Card title="History of this cluster" flush>
      <Table
        label="History"
        rows={rows}
        rowKey={({ id }) => id}
        columns={[
          {
            header: "Change",
            kind: "nowrap",
            cell: ({ id, kind }) => <Link to={`/migration/${id}`}>{`${kind} ${id}`}</Link>,
          },
          { header: "Subject", kind: "wide", cell: ({ subject }) => subject },
          { header: "Source", kind: "nowrap", cell: ({ source }) => source },
          { header: "State", cell: ({ state }) => state },
        ]}
      />
    </Card>
  );
}
