// Checks an application's migration history, and generates its part of the manifest.
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";

import type { Description } from "../guest/describe.js";
import type { MigrationDescription } from "../guest/migrations.js";
import type { JsonSchema } from "../schema.js";
import { BuildError } from "./error.js";
import { findMismatch } from "./mismatch.js";
import { Sections } from "./toml.js";

type Named = Extract<MigrationDescription, { name: string }>;

const NAME = /^\d{14}_[a-z0-9_-]{1,45}$/;

function named({ migrations }: Description): Named[] {
  return (migrations ?? []).filter((entry) => "name" in entry);
}

function checkMigration({ name, parts }: Named): void {
  if (!NAME.test(name)) {
    throw new BuildError(
      `The migration name "${name}" is invalid. Create migrations with \`seachange app migration new\`.`,
    );
  }
  if (parts.length === 0) throw new BuildError(`The migration ${name} converts nothing. Add a part, or remove it.`);
  const renamed = parts.flatMap((part) => (part.kind === "rename" ? [part.from] : []));
  if (renamed.length > 0 && renamed.length < parts.length) {
    throw new BuildError(
      `The migration ${name} renames a table, and has other parts. Move those to another migration.`,
    );
  }
  if (new Set(renamed).size < renamed.length) {
    throw new BuildError(`The migration ${name} renames a table twice. Remove one of the parts.`);
  }
}

/** Returns the schema in which the history leaves each table, with the migration that declares it. */
function finalSchemas(history: Named[]): Map<string, { migration: string; schema: JsonSchema }> {
  const schemas: ReturnType<typeof finalSchemas> = new Map();
  for (const { name: migration, parts, outputs } of history) {
    const before = new Map(schemas);
    const renames = parts.filter((part) => part.kind === "rename");
    const regrouped = parts.flatMap((part) => (part.kind === "groups" ? Object.keys(part.groups.from) : []));
    for (const table of [...regrouped, ...renames.flatMap(({ from, to }) => [from, to])]) schemas.delete(table);
    for (const { from, to } of renames) {
      const known = before.get(from);
      if (known) schemas.set(to, known);
    }
    for (const { name, schema } of outputs) schemas.set(name, { migration, schema });
  }
  return schemas;
}

/** Throws a `BuildError` if the history is invalid, or does not lead to the declared tables. */
export function checkHistory(app: Description): void {
  if (!app.migrations) return;
  const reshaped = app.tables.filter(({ shape, converts, chain }) => shape !== 1 || converts.length + chain.length > 0);
  const released = [
    ...reshaped.map(({ name }) => `shape, converts and chain of the table ${name}`),
    ...(["moves", "steps"] as const).filter((list) => app[list].length > 0),
  ];
  if (app.migrations.length > 0 && released.length > 0) {
    throw new BuildError(
      `An application with migrations cannot declare ${released.join("; ")}. ` +
        "Delete these declarations after `seachange app migration baseline` has adopted their layout.",
    );
  }
  if (app.migrations.slice(1).some((entry) => "baseline" in entry)) {
    throw new BuildError("A baseline must be the first entry of the migrations. Keep one, and move it there.");
  }
  const history = named(app);
  history.forEach(checkMigration);
  const repeated = history.find(({ name }, position) => history.findIndex((other) => other.name === name) < position);
  if (repeated) throw new BuildError(`The application lists the migration ${repeated.name} twice. Remove one.`);
  const schemas = finalSchemas(history);
  for (const { name, schema } of app.tables) {
    const last = schemas.get(name);
    const mismatch = last && findMismatch(last.schema, schema);
    if (!mismatch) continue;
    throw new BuildError(
      `The table ${name} cannot read the rows that its last migration, ${last.migration}, writes: ${mismatch}. ` +
        "Make the declarations agree. If that migration is deployed, add another with `seachange app migration new`.",
    );
  }
}

/** Throws a `BuildError` if `directory` has a migration that the application does not list, and so would never run. */
export function checkFilesListed(app: Description, directory: string): void {
  const listed = new Set(named(app).map(({ name }) => name));
  for (const file of existsSync(directory) ? readdirSync(directory).sort() : []) {
    const name = /^(\d{14}_[^.]*)\.[cm]?[jt]s$/.exec(file)?.[1];
    if (name === undefined || listed.has(name)) continue;
    const remedy = app.migrations
      ? `List it in ${join(directory, "index.ts")}, or delete it.`
      : `Import migrations from ${join(directory, "index.ts")}, and pass them to application().`;
    throw new BuildError(`The application does not list the migration ${join(directory, file)}. ${remedy}`);
  }
}

function section({ name, parts }: Named): object {
  const nonEmpty = <T>(items: T[]) => (items.length > 0 ? items : undefined);
  const names = (kind: "rows" | "timers" | "calls") =>
    nonEmpty(parts.flatMap((part) => (part.kind === kind ? [part.name] : [])));
  const renames = nonEmpty(parts.flatMap((part) => (part.kind === "rename" ? [[part.from, part.to] as const] : [])));
  return {
    name,
    rows: names("rows"),
    renames: renames && Object.fromEntries(renames),
    timers: names("timers"),
    calls: names("calls"),
    groups: new Sections(parts.flatMap((part) => (part.kind === "groups" ? [part.groups] : []))),
  };
}

/** Returns the manifest's fields `baseline` and `migrations`. */
export function historyFields(app: Description): object {
  if (!app.migrations) return {};
  const history = named(app);
  return {
    baseline: app.migrations.find((entry) => "baseline" in entry)?.baseline,
    migrations: history.length > 0 ? new Sections(history.map(section)) : [],
  };
}
