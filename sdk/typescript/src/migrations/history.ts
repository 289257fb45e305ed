// An application's migration history. docs/guides/migrations.md describes it.
import type { Application } from "../application.js";
import { withMigrations } from "../guest/migrations.js";
import type { Dispatcher } from "../native.js";
import type { Json } from "../schema.js";
import type { Part } from "./part.js";

/** An entry of the history: a named migration, or the baseline that replaces the earliest ones. */
export type Migration = ({ name: string; parts: Part[] } | { baseline: Json }) & {
  /**
   * The entries refer to the code that runs them, so that the bundler omits it from a module without a history.
   * @internal
   */
  extend(app: Required<Application>, dispatcher: Dispatcher): Dispatcher;
};

/** Names a migration. `seachange app migration new` writes the call to `src/migrations/index.ts`. */
export function migration(name: string, parts: Part | Part[]): Migration {
  return { name, parts: [parts].flat(), extend: withMigrations };
}

/** Declares the layout at which the history starts. `seachange app migration baseline` generates the argument. */
export function baseline(declaration: Json): Migration {
  return { baseline: declaration, extend: withMigrations };
}
