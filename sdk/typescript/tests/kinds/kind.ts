// The description of one kind of migration, and of the rows that are expected at each point of its life.
import type { Json, Part, Table } from "seachange-sdk";

/** Documents by `TABLE KEY`. In a list of changes, `null` deletes a row. */
export type Rows = Record<string, Json>;

export interface Kind {
  before: Table<unknown>[];
  after: Table<unknown>[];
  /** The parts of each migration of the release. */
  migrations: Part[][];
  /** Whether the upgrades remove rows, and so wait for approval. */
  needsApproval?: boolean;
  /** A table that gets generated keys. In all rows, `<NAME>` stands for the key of its row with that `name`. */
  generated?: string;
  /** The rows that the old version writes first. */
  rows: Rows;
  /** The changes that the upgrade makes to `rows`. */
  upgraded: Rows;
  newWrites: Rows;
  /** The changes that `newWrites` cause in the old layout. */
  reverted: Rows;
  oldWrites: Rows;
  /** The changes that `oldWrites` cause in the new layout. */
  upgradedAgain: Rows;
}

/** Returns `count` rows of a table, with the keys `PREFIX0`, `PREFIX1` and so on. */
export function many(tableAndPrefix: string, count: number, document: Json): Rows {
  // The module needs only the migrations, and every call would have to reset the rows in its heap.
  if ("seachangeRuntime" in globalThis) return {};
  return Object.fromEntries(Array.from({ length: count }, (_, number) => [`${tableAndPrefix}${number}`, document]));
}
