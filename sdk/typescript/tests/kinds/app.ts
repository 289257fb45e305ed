// One module with the migrations of every kind, so that a node compiles only once. The test derives each version's manifest.
import { application, command, config, migration, resultHandler, s, table } from "seachange-sdk";

import { AGGREGATE_KINDS } from "./aggregates.js";
import { GROUP_KINDS } from "./groups.js";
import type { Kind } from "./kind.js";
import { ROW_KINDS } from "./rows.js";

export const KINDS: Record<string, Kind> = { ...ROW_KINDS, ...GROUP_KINDS, ...AGGREGATE_KINDS };

export function migrationName(kind: string, position: number): string {
  return `2027010100000${position}_${kind}`;
}

const names = Object.values(KINDS).flatMap(({ before, after }) => [...before, ...after].map(({ name }) => name));
const version = config("version", s.integer(), 1);
/** The last value that a timer or a call has delivered to each version. */
const inbox = table("inbox", s.json());

const write = command("write", {
  payload: s.record(s.json()),
  run(_, rows) {
    for (const [row, document] of Object.entries(rows)) {
      const [name = "", key = ""] = row.split(" ");
      if (document === null) table(name, s.json()).delete(key);
      else table(name, s.json()).put(key, document);
    }
  },
});

/** Repeats itself, so that a timer is pending at every switch. */
const remind = command("remind", {
  payload: s.string(),
  run(context, account): void {
    inbox.put(`timer/${context.config(version)}`, account);
    context.schedule("reminder", context.timeMs + 100, remind, account);
  },
});

const notify = command("notify", {
  payload: s.string(),
  run: (context, account) => context.call("notice", { endpoint: "mail", then: notified, context: account }),
});

const notified = resultHandler("notified", {
  context: s.string(),
  run: (context, result) => void inbox.put(`call/${context.config(version)}`, result.context),
});

export default application({
  name: "kinds",
  version: 1,
  commands: [write, remind, notify, notified],
  endpoints: ["mail"],
  tables: [inbox, ...[...new Set(names)].map((name) => table(name, s.json()))],
  migrations: Object.entries(KINDS).flatMap(([kind, { migrations }]) =>
    migrations.map((parts, position) => migration(migrationName(kind, position), parts)),
  ),
});
