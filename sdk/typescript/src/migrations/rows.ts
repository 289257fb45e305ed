// The parts that keep each row's key: conversions in place, and renames.
import { native, type Key } from "../native.js";
import type { Table } from "../table.js";
import type { Part } from "./part.js";

interface Functions<Old, New> {
  up: (document: Old, key: Key) => New;
  down: (document: New, key: Key) => Old;
}

function rejectDocument(problem: string): never {
  throw new TypeError(`the document to convert does not match its schema: ${problem}`);
}

/** Converts each row of a table in place. `from` and `to` declare the same table in the old and the new layout. */
export function convertRows<Old, New>(
  declaration: { from: Table<Old>; to: Table<New> } & NoInfer<Functions<Old, New>>,
): Part {
  const { from, to, up, down } = declaration;
  if (from.name !== to.name) {
    throw new TypeError(
      `convertRows cannot convert the table ${from.name} to ${to.name}. Use convertGroups, or renameTable in a separate migration.`,
    );
  }
  return {
    declare: () => ({ kind: "rows", name: to.name }),
    outputs: [to],
    run(direction, key) {
      if (direction === "up") {
        native.output(to.schema.handle, up(native.input(from.schema.handle, rejectDocument) as Old, key));
      } else {
        native.output(from.schema.handle, down(native.input(to.schema.handle, rejectDocument) as New, key));
      }
    },
    inverse: () => convertRows({ from: to, to: from, up: down, down: up }),
  };
}

/** Renames a table. A migration that renames tables can have no other parts. */
export function renameTable(from: string, to: string): Part {
  return {
    declare: () => ({ kind: "rename", from, to }),
    outputs: [],
    run() {},
    inverse: () => renameTable(to, from),
  };
}
