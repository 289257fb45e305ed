import type { ReactNode } from "react";
import { isInProgress } from "../../api/cluster";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { Card, Facts, Loaded, Message, Notice } from "../../components";
import { formatCount, plural } from "../../format";
import { Task, type TaskState } from "./Task";

function stateOf(migration: Schemas["MigrationRecord"], table: Schemas["MigrationTableRecord"]): TaskState {
  if (!isInProgress(migration)) {
    return table.reached == null ? "stopped" : "done";
  }
  if (table.stuck != null || migration.paused) {
    return table.stuck == null ? "paused" : "blocked";
  }
  return table.reached == null ? "running" : "done";
}

export function MigrationCopy({ id }: { id: number }): ReactNode {
  return (
    <Card title="Copy">
      <Loaded query={useApi("/v1/migrations/{migration}", { path: { migration: id } })}>
        {(migration) => (
          <>
            {migration.trouble && (
              <Notice tone="warning">
                <Message text={migration.trouble} />
              </Notice>
            )}
            {migration.tables.map((table, position) => (
              <Task
                key={position}
                name={table.from === table.to ? `Table ${table.to}` : `Table ${table.from} to ${table.to}`}
                state={stateOf(migration, table)}
                problems={table.stuck == null ? [] : [table.stuck]}
              >
                {plural(table.read, "row")} read, {formatCount(table.written)} written and {formatCount(table.left_out)}{" "}
                skipped.{" "}
                {table.reached == null
                  ? `The limit is ${plural(migration.rows_per_second, "row")} per second.`
                  : `The copy is complete up to entry ${formatCount(table.reached)} of the source.`}
              </Task>
            ))}
            {!!migration.streams?.length && (
              <Facts
                items={migration.streams.map(({ name, taken }) => [
                  `Stream ${name}`,
                  `${plural(taken, "event")} copied`,
                ])}
              />
            )}
            {migration.tables.length === 0 && <p className="muted">This migration copies no tables.</p>}
          </>
        )}
      </Loaded>
    </Card>
  );
}
