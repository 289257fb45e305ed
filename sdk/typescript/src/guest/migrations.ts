// Connects an application's migration history to the runtime. docs/reference/migrations.md lists the host's calls.
import type { Application } from "../application.js";
import type { Part, PartDeclaration } from "../migrations/part.js";
import { native, type Dispatcher, type Key } from "../native.js";
import { Refusal } from "../refusal.js";
import { ANYTHING, type Json, type JsonSchema } from "../schema.js";
import { describe, rowSchema } from "./describe.js";

/** An entry of the history as JSON. */
export type MigrationDescription =
  { baseline: Json } | { name: string; parts: PartDeclaration[]; outputs: { name: string; schema: JsonSchema }[] };

/** Returns the parts by the name with which the host calls them, without the direction. */
function partsByPath(app: Required<Application>): Map<string, Part> {
  const paths = new Map<string, Part>();
  for (const entry of app.migrations ?? []) {
    if ("baseline" in entry) continue;
    let groups = 0;
    for (const part of entry.parts) {
      if (typeof part?.declare !== "function") {
        throw new TypeError(
          `The migration ${entry.name} must export a part, such as convertRows(…), or an array of parts.`,
        );
      }
      const declared = part.declare();
      if (declared.kind === "groups") paths.set(++groups === 1 ? entry.name : `${entry.name}.${groups}`, part);
      else if (declared.kind === "rows") paths.set(`${entry.name}/${declared.name}`, part);
      else if (declared.kind !== "rename") paths.set(`${entry.name}/${declared.kind}/${declared.name}`, part);
    }
  }
  return paths;
}

function describeHistory(app: Required<Application>): MigrationDescription[] {
  return (app.migrations ?? []).map((entry) => {
    if ("baseline" in entry) return { baseline: entry.baseline };
    const outputs = entry.parts.flatMap((part) => part.outputs);
    return {
      name: entry.name,
      parts: entry.parts.map((part) => part.declare()),
      outputs: outputs.map(({ name, schema }) => ({ name, schema: rowSchema(schema).schema })),
    };
  });
}

/** Adds the functions of the application's migrations to a dispatcher. */
export function withMigrations(app: Required<Application>, dispatcher: Dispatcher): Dispatcher {
  const parts = partsByPath(app);
  const run = (name: string, key: Key): void => {
    const slash = name.lastIndexOf("/");
    const part = parts.get(name.slice(0, slash));
    const direction = name.slice(slash + 1);
    if (part && (direction === "up" || direction === "down")) return part.run(direction, key);
    const reason = `the manifest has the conversion ${name}, but the module does not: build the application again`;
    throw new Refusal("unknown_migration", reason);
  };
  // A migration's name starts with a digit, whereas that of a table or a query starts with a letter.
  const isMigration = (name: string) => name >= "0" && name < ":";
  return {
    ...dispatcher,
    query: (name) => (isMigration(name) ? run(name, "") : dispatcher.query(name)),
    migrate: (name, from, to, key) => (isMigration(name) ? run(name, key) : dispatcher.migrate(name, from, to, key)),
    describe: () => native.output(ANYTHING.handle, { ...describe(app), migrations: describeHistory(app) }),
  };
}
