import type { ReactNode } from "react";
import { usePermission } from "../../api/permission";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { formatCount, plural } from "../../format";
import { useRevertTargets } from "../applications/reads";
import { keyPosition } from "./keyPosition";
import { Task, type TaskState } from "./Task";

/** The smallest completed fraction from which the total number of rows is extrapolated. */
const FRACTION_MIN = 0.01;
const BOUNDS_POLL_MS = 30_000;

interface ConversionProps {
  app: Schemas["ApplicationInfo"];
  conversion: Schemas["ConversionRecord"];
}

/** Estimates the converted fraction from the table's first and last keys, if the user may read the table. */
function useFraction({ app, conversion }: ConversionProps): number | undefined {
  const { table, reached } = conversion;
  const enabled = usePermission(`read ${app.name} ${table}`).allowed && conversion.done_ms == null;
  const [route, path] = ["/v1/apps/{app}/tables/{table}/rows", { app: app.name, table }] as const;
  const first = useApi(route, { path, query: { limit: 1 } }, { enabled, pollMs: BOUNDS_POLL_MS }).data?.rows[0]?.key;
  // A single key `fees` after ten thousand `account-…` keys would otherwise make the estimate almost zero.
  const stem = /^(\D+)\d/.exec(reached)?.[1];
  const query = { limit: 1, reverse: true, prefix: stem !== undefined && first?.startsWith(stem) ? stem : undefined };
  const last = useApi(route, { path, query }, { enabled, pollMs: BOUNDS_POLL_MS }).data?.rows[0]?.key;
  return enabled && first != null && last != null ? keyPosition(first, reached, last) : undefined;
}

function stateOf({ app, conversion }: ConversionProps, openMigration?: number | null): TaskState {
  if (conversion.done_ms != null) {
    return "done";
  }
  if (app.removed || openMigration != null) {
    return "waiting";
  }
  return conversion.paused ? "paused" : "running";
}

export function Conversion(props: ConversionProps): ReactNode {
  const { table, looked: checked, converted, failed, samples, rows_per_second: rateMax } = props.conversion;
  const fraction = useFraction(props);
  const rowsLeft = fraction !== undefined && fraction >= FRACTION_MIN ? checked / fraction - checked : undefined;
  const targets = useRevertTargets(props.app.name);
  const openMigration = targets ? targets.find((target) => target.has_migration)?.change : props.app.reversible;
  const state = stateOf(props, openMigration);
  return (
    <Task
      name={`Convert the rows of table ${table}`}
      state={state}
      fraction={fraction}
      remainingMs={rowsLeft === undefined ? undefined : (rowsLeft * 1000) / Math.max(1, rateMax)}
      problems={samples.map(({ key, why }) => `${key}: ${why}`)}
    >
      {plural(checked, "row")} checked, {formatCount(converted)} converted and {formatCount(failed)} failed.
      {state === "running" && ` The limit is ${plural(rateMax, "row")} per second.`}
      {state === "running" && fraction !== undefined && " The estimate is based on the keys and that limit."}
      {state === "waiting" &&
        (props.app.removed ? " The application is removed." : ` Change ${openMigration} can still be reverted.`)}
    </Task>
  );
}
