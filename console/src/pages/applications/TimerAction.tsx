import type { ReactNode } from "react";
import { api, apiUrl } from "../../api/client";
import { hasCode } from "../../api/error";
import type { Schemas } from "../../api/types";
import { Action } from "../../components";
import { cli, curl } from "../../format/shell";

/** The number of keys that one request can name. */
const BATCH_MAX = 64;

type Row = Schemas["Row"];

const VERBS = {
  retry: {
    label: "Retry",
    undo: "The command runs at once. If it fails again, the timer stays in this list.",
    success: "Scheduled for an immediate retry",
  },
  cancel: {
    label: "Cancel",
    undo: "The timer and its payload are deleted, and its command never runs.",
    success: "Cancelled",
  },
};

type Verb = keyof typeof VERBS;

export function timerKey(row: Row): string {
  return row.key ?? `${row.key_base64} (base64)`;
}

function keysOf(rows: Row[]): Schemas["TimerKeys"] {
  return { keys: rows.flatMap(({ key }) => key ?? []), keys_base64: rows.flatMap((row) => row.key_base64 ?? []) };
}

async function resolve(app: string, verb: Verb, rows: Row[]): Promise<void> {
  await api.post(`/v1/apps/{app}/timers/failed/${verb}`, { path: { app }, body: keysOf(rows) });
}

async function resolveAll(app: string, verb: Verb): Promise<void> {
  let cursor: string | undefined;
  do {
    const page = await api.get("/v1/apps/{app}/timers/failed", { path: { app }, query: { limit: BATCH_MAX, cursor } });
    if (page.rows.length > 0) {
      await resolve(app, verb, page.rows).catch((error: unknown) => {
        // `not_found` means that these timers have succeeded or been replaced since they were listed.
        if (!hasCode(error, "not_found")) {
          throw error;
        }
      });
    }
    cursor = page.next ?? undefined;
  } while (cursor !== undefined);
}

function commandOf(app: string, verb: Verb, row?: Row): string {
  if (!row) {
    return cli("app", "timers", verb, app, "--all");
  }
  if (row.key != null && !row.key.includes("\0")) {
    return cli("app", "timers", verb, app, row.key.startsWith("-") && "--", row.key);
  }
  // The CLI accepts only keys that are text.
  return curl("POST", apiUrl(`/v1/apps/{app}/timers/failed/${verb}`, { app }), JSON.stringify(keysOf([row])));
}

/** Retries or cancels one failed timer, or all of them if there is no `row`. */
export function TimerAction({ app, verb, row }: { app: string; verb: Verb; row?: Row }): ReactNode {
  const { label, undo, success } = VERBS[verb];
  return (
    <Action
      label={row ? label : `${label} all`}
      accessibleLabel={row && `${label} timer ${timerKey(row)}`}
      submitLabel={`${label} ${row ? "timer" : "all timers"}`}
      title={row ? `${label} the timer ${timerKey(row)}` : `${label} all failed timers of ${app}`}
      variant={verb === "cancel" ? "danger" : "default"}
      small
      permission={`change ${app}`}
      undo={{ possible: false, detail: undo }}
      command={commandOf(app, verb, row)}
      run={() => (row ? resolve(app, verb, [row]) : resolveAll(app, verb))}
      success={success}
    >
      {!row && <p>This applies to every failed timer, including those on other pages.</p>}
    </Action>
  );
}
