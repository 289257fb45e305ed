import type { ReactNode } from "react";
import { Card, Table } from "../../components";
import type { Manifest, Migration } from "./manifest";

function describeParts({ rows = [], groups = [], renames = {}, timers = [], calls = [] }: Migration): string {
  const tables = (layout: Record<string, string>): string => Object.keys(layout).join(", ");
  return [
    ...rows.map((table) => `rows of ${table}`),
    ...groups.map(({ from, to }) => `groups of ${tables(from)} to ${tables(to)}`),
    ...Object.entries(renames).map(([from, to]) => `the name of ${from} to ${to}`),
    ...timers.map((command) => `timers of ${command}`),
    ...calls.map((command) => `calls of ${command}`),
  ].join("; ");
}

/** Shows a version's history of migrations. */
export function Migrations({ manifest: { migrations, baseline } }: { manifest: Manifest }): ReactNode {
  return (
    <Card title="Migrations" description={baseline ? "Oldest first, after the baseline." : "Oldest first."} flush>
      <Table
        label="Migrations"
        rows={migrations ?? []}
        rowKey={({ name }) => name}
        empty={<p className="app-none muted">No migration follows the baseline.</p>}
        columns={[
          { header: "Name", cell: ({ name }) => name },
          { header: "Converts", cell: describeParts },
        ]}
      />
    </Card>
  );
}
