// Connects an application's declarations to the runtime.
import type { Application } from "../application.js";
import { context } from "../context.js";
import type { Handler } from "../handler.js";
import { native, type Key } from "../native.js";
import { Refusal } from "../refusal.js";
import { ANYTHING } from "../schema.js";
import { describe } from "./describe.js";
import { wellFormed } from "./text.js";

function refusePayload(problem: string): never {
  throw new Refusal("malformed", `the payload does not match its schema: ${problem}`);
}

function rejectDocument(problem: string): never {
  throw new TypeError(`the document to convert does not match its schema: ${problem}`);
}

/** The manifest is generated from the declarations, so this happens only if it has been edited. */
function undeclared(code: string, what: string): never {
  throw new Refusal(code, `the manifest has ${what}, but the module does not: build the application again`);
}

function migrate(app: Required<Application>, name: string, from: number, to: number, key: Key): void {
  const table = app.tables.find((candidate) => candidate.name === name);
  const isUp = to === (table?.options.shape ?? 1);
  const conversion = table?.options.converts?.find(({ shape }) => shape === (isUp ? from : to));
  if (!table || !conversion) undeclared("unknown_migration", `a conversion of ${name} from shape ${from} to ${to}`);
  const [source, target] = isUp ? [conversion.schema, table.schema] : [table.schema, conversion.schema];
  const document = native.input(source.handle, rejectDocument);
  native.output(target.handle, isUp ? conversion.up(document, key) : conversion.down(document, key));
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
  native.serve({
    // These two functions share no code, because a call costs time and one level of the limited call depth.
    apply(name, version) {
      const command = commands.get(name)?.[version] ?? undeclared("unknown_command", `version ${version} of ${name}`);
      native.output(command.reply.handle, command.run(context, native.input(command.payload.handle, refusePayload)));
    },
    query(name) {
      const query = queries.get(name) ?? undeclared("unknown_query", `the query ${name}`);
      native.output(query.reply.handle, query.run(context, native.input(query.payload.handle, refusePayload)));
    },
    migrate: (table, from, to, key) => migrate(app, table, from, to, key),
    describe: () => native.output(ANYTHING.handle, describe(app)),
    refuse(exception) {
      if (!(exception instanceof Refusal)) return false;
      const reason = { code: exception.code, reason: wellFormed(exception.message) };
      native.output(ANYTHING.handle, { ...reason, ...exception.details, ...reason });
      return true;
    },
  });
}
