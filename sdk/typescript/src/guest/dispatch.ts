// Connects an application's declarations to the runtime.
import type { Application } from "../application.js";
import { context } from "../context.js";
import type { Handler } from "../handler.js";
import { native, type Dispatcher, type Key } from "../native.js";
import { Refusal } from "../refusal.js";
import { ANYTHING, type Schema } from "../schema.js";
import type { Conversion, Table } from "../table.js";
import { describe } from "./describe.js";
import { wellFormed } from "./text.js";
import { describeLibraries, warmLibraries } from "./warm.js";

function refusePayload(problem: string): never {
  throw new Refusal("malformed", `the payload does not match its schema: ${problem}`);
}

function rejectDocument(problem: string): never {
  throw new TypeError(`the document to convert does not match its schema: ${problem}`);
}

function refuseRow(problem: string): never {
  throw new Refusal("unreadable", problem);
}

/** The manifest is generated from the declarations, so this happens only if it has been edited. */
function undeclared(code: string, what: string): never {
  throw new Refusal(code, `the manifest has ${what}, but the module does not: build the application again`);
}

/** A conversion, with the shape and the schema of the documents that its `up` returns. */
interface Link {
  conversion: Conversion<unknown>;
  later: { shape: number; schema: Schema<unknown> };
}

function linksOf({ schema, options: { shape = 1, converts = [], chain } }: Table<unknown>): Link[] {
  const [current, links] = [{ shape, schema }, chain?.links ?? []];
  return [
    ...converts.map((conversion) => ({ conversion, later: current })),
    ...links.map((conversion, position) => ({ conversion, later: links[position + 1] ?? current })),
  ];
}

function migrate(links: Link[] | undefined, name: string, from: number, to: number, key: Key): void {
  const { conversion, later } =
    links?.find(
      ({ conversion: { shape }, later }) =>
        (shape === from && later.shape === to) || (shape === to && later.shape === from),
    ) ?? undeclared("unknown_migration", `a conversion of ${name} from shape ${from} to ${to}`);
  const isUp = to === later.shape;
  const source = isUp ? conversion.schema : later.schema;
  const target = isUp ? later.schema : conversion.schema;
  const document = native.input(source.handle, rejectDocument);
  native.output(target.handle, isUp ? conversion.up(document, key) : conversion.down(document, key));
}

/** The host calls the functions of a step as the queries `NAME/up` and `NAME/down`. */
function runStep(app: Required<Application>, query: string): void {
  // The build sends this query. No application can declare its name.
  if (query === "/libraries") return native.output(ANYTHING.handle, describeLibraries());
  const [name, direction] = query.split("/");
  const step = app.steps.find((step) => step.name === name);
  if (step && (direction === "up" || direction === "down")) return step.run(direction);
  undeclared("unknown_query", `the ${direction ? "step" : "query"} ${name}`);
}

export function serve(app: Required<Application>): void {
  if (!Array.isArray(app?.commands)) throw new TypeError("The default export must be the result of application().");
  const commands = new Map<string, Handler<unknown, unknown, unknown>[]>();
  for (const command of app.commands) {
    const versions = commands.get(command.name) ?? [];
    versions[command.version] = command;
    commands.set(command.name, versions);
  }
  const queries = new Map(app.queries.map((query) => [query.name, query]));
  const links = new Map(app.tables.map((table) => [table.name, linksOf(table)]));
  const tables = new Map(app.tables.map((table) => [table.name, table]));
  warmLibraries();
  const dispatcher: Dispatcher = {
    // These two functions share no code, because a call costs time and one level of the limited call depth.
    apply(name, version) {
      const command = commands.get(name)?.[version] ?? undeclared("unknown_command", `version ${version} of ${name}`);
      native.output(command.reply.handle, command.run(context, native.input(command.payload.handle, refusePayload)));
    },
    query(name) {
      const query = queries.get(name);
      if (query === undefined) return runStep(app, name);
      native.output(query.reply.handle, query.run(context, native.input(query.payload.handle, refusePayload)));
    },
    migrate(name, from, to, key) {
      if (from !== to) return migrate(links.get(name), name, from, to, key);
      // A row check asks whether this version can read the row.
      const table = tables.get(name) ?? undeclared("unknown_migration", `the table ${name}`);
      native.input(table.schema.handle, refuseRow);
    },
    describe: () => native.output(ANYTHING.handle, describe(app)),
    refuse(exception) {
      if (!(exception instanceof Refusal)) return false;
      const reason = { code: exception.code, reason: wellFormed(exception.message) };
      native.output(ANYTHING.handle, { ...reason, ...exception.details, ...reason });
      return true;
    },
  };
  native.serve(app.migrations?.[0]?.extend(app, dispatcher) ?? dispatcher);
}
