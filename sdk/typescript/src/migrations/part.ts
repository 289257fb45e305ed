import type { Key } from "../native.js";
import type { Table } from "../table.js";

export type Direction = "up" | "down";

/** The fields of `[[migrations.groups]]`. */
export interface GroupsDeclaration {
  from: Record<string, string>;
  to: Record<string, string>;
  reads: Record<string, string[]> | undefined;
  changes_keys: true | undefined;
  computes_keys: true | undefined;
  aggregates: Record<string, AggregateDeclaration> | undefined;
}

export interface AggregateDeclaration {
  function: "count" | "sum" | "min" | "max" | "first";
  table: string;
  by: string[] | undefined;
  field: string | undefined;
}

/** A part's contribution to its migration's entry in the manifest. */
export type PartDeclaration =
  | { kind: "rows" | "timers" | "calls"; name: string }
  | { kind: "rename"; from: string; to: string }
  | { kind: "groups"; groups: GroupsDeclaration };

/** One conversion within a migration. A migration's file exports one part, or an array of parts. */
export interface Part {
  /** @internal */
  declare(): PartDeclaration;
  /**
   * The declarations of the tables that the part writes.
   * @internal
   */
  readonly outputs: Table<unknown>[];
  /**
   * Converts the input of the current call. Only a row has a key.
   * @internal
   */
  run(direction: Direction, key: Key): void;
  /** @internal */
  inverse(): Part;
}

/** Returns the parts with the opposite effect. `seachange app migration undo` generates a call of this function. */
export function undo(parts: Part | Part[]): Part[] {
  return [parts].flat().map((part) => part.inverse());
}
