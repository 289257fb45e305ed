// The parts that convert the payloads of pending timers and the contexts of pending calls.
import { native } from "../native.js";
import { s, type Schema } from "../schema.js";
import { Group } from "../step.js";
import type { Part } from "./part.js";

/** Translates the keys of a table whose keys the same migration changes. */
export type Keys = Pick<Group, "newKey" | "oldKey">;

interface Functions<Old, New> {
  up: (value: Old, keys: Pick<Keys, "newKey">) => New;
  down: (value: New, keys: Pick<Keys, "oldKey">) => Old;
}

interface Schemas<Old, New> {
  command: string;
  from: Schema<Old>;
  to: Schema<New>;
}

type Declaration<Old, New> = Schemas<Old, New> & NoInfer<Functions<Old, New>>;

function rejectValue(problem: string): never {
  throw new TypeError(`the payload or context to convert does not match its schema: ${problem}`);
}

function convert<A, B>(source: Schema<A>, target: Schema<B>, run: (value: A, keys: Keys) => B): void {
  const result = run(native.input(source.handle, rejectValue) as A, new Group("", [], []));
  // Timers and calls store an absent value as null.
  if (result === undefined && target.isOptional) native.output(s.json().handle, null);
  else native.output(target.handle, result);
}

function payloadPart<Old, New>(
  kind: "timers" | "calls",
  declaration: Schemas<Old, New> & { up: (value: Old, keys: Keys) => New; down: (value: New, keys: Keys) => Old },
): Part {
  const { command, from, to, up, down } = declaration;
  return {
    declare: () => ({ kind, name: command }),
    outputs: [],
    run: (direction) => (direction === "up" ? convert(from, to, up) : convert(to, from, down)),
    inverse: () => payloadPart<New, Old>(kind, { command, from: to, to: from, up: down, down: up }),
  };
}

/** Converts the payloads of the pending timers that run `command`. */
export function convertTimers<Old, New>(declaration: Declaration<Old, New>): Part {
  return payloadPart<Old, New>("timers", declaration);
}

/** Converts the contexts of the pending calls whose result handler is `command`. */
export function convertCalls<Old, New>(declaration: Declaration<Old, New>): Part {
  return payloadPart<Old, New>("calls", declaration);
}
