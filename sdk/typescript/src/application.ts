import type { Config } from "./config.js";
import type { Command, Query } from "./handler.js";
import type { Migration } from "./migrations/history.js";
import type { Step } from "./step.js";
import type { Stream } from "./stream.js";
import type { Table } from "./table.js";

/** Fills a table from a table of the previous version. See "Moves" in docs/reference/manifest.md. */
export interface Move {
  from: string;
  to: string;
  fields?: string[];
  key?: string;
  backKey?: string;
  document?: string;
  back?: string;
  query?: string;
  backQuery?: string;
  since?: number;
}

/** An intended difference from the previous version. See "Expected differences" in docs/reference/manifest.md. */
export interface ExpectedDifference {
  at: string;
  when?: string;
}

/** One version of an application. The build derives the manifest from it. */
export interface Application {
  name: string;
  version: number;
  about?: string;
  commands?: Command[];
  queries?: Query[];
  tables?: Table<unknown>[];
  streams?: Stream<unknown>[];
  config?: Config<unknown>[];
  /** The names of the endpoints that the application calls. */
  endpoints?: string[];
  /** Whether the `Idempotency-Key` of a call derives from that of its command. Requires level 5. */
  propagateIdempotencyKeys?: boolean;
  /** The history, oldest first, from `src/migrations/index.ts`. It replaces shapes, moves and steps. */
  migrations?: Migration[] | null;
  moves?: Move[];
  steps?: Step[];
  expectedDifferences?: ExpectedDifference[];
}

/** Declares the application. The result must be the default export of `src/app.ts`. */
export function application(declaration: Application): Required<Application> {
  const lists = { commands: [], queries: [], tables: [], streams: [], config: [], endpoints: [], moves: [] };
  const options = { about: "", propagateIdempotencyKeys: false };
  return { ...options, ...lists, migrations: null, steps: [], expectedDifferences: [], ...declaration };
}
