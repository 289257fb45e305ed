// Generates the files that accompany a module. They omit defaults, so that earlier releases accept as much as possible.
import type { Description } from "../guest/describe.js";
import type { JsonSchema } from "../schema.js";
import { BuildError } from "./error.js";
import { checkHistory, historyFields } from "./history.js";
import { stringifyJson } from "./json.js";
import { fitsToml, Sections, toToml } from "./toml.js";

/** The first line of a generated manifest. */
export const GENERATED = "# Generated from the application's declarations. The next build replaces this file.\n";

/** The size of the largest schema file that the CLI reads. */
const SCHEMA_BYTES_MAX = 64 << 10;
/** The node's limit on the total size of a version's row schemas, without whitespace. */
const ROW_SCHEMAS_BYTES_MAX = 128 << 10;

type Commands = Description["commands"];
type Warn = (message: string) => void;

function unless<T>(isDefault: boolean, value: T): T | undefined {
  return isDefault ? undefined : value;
}

function check(app: Description): void {
  const declared = {
    command: app.commands.map(({ name, version }) => `${name} with payload version ${version}`),
    query: app.queries.map(({ name }) => name),
    table: app.tables.map(({ name }) => name),
    stream: app.streams.map(({ name }) => name),
    "configuration value": app.config.map(({ name }) => name),
  };
  for (const [kind, names] of Object.entries(declared)) {
    const repeated = names.find((name, index) => names.indexOf(name) !== index);
    if (repeated !== undefined)
      throw new BuildError(`The application lists the ${kind} ${repeated} twice. Remove one.`);
  }
  const names = [app, ...app.commands, ...app.queries, ...app.tables].map(({ name }) => name);
  const invalid = [...names, ...app.endpoints].find((name) => !/^[a-z][a-z0-9_-]{0,63}$/.test(name));
  if (invalid !== undefined) {
    throw new BuildError(`The name "${invalid}" is invalid. Use 1 to 64 of a-z 0-9 - _, starting with a letter.`);
  }
  const foreign = app.streams.find(({ name }) => !name.startsWith(`${app.name}.`));
  if (foreign) throw new BuildError(`The stream name "${foreign.name}" is invalid. Start it with "${app.name}.".`);
  const unwritable = app.config.find(({ value }) => !fitsToml(value));
  if (unwritable) {
    throw new BuildError(
      `The configuration value ${unwritable.name} contains null or an integer beyond 64 bits, which a manifest cannot. Use another value.`,
    );
  }
}

/** Groups the payload versions of each command, in ascending order. */
function byName(commands: Commands): [string, Commands][] {
  const versions = (name: string) =>
    commands.filter((command) => command.name === name).sort((one, other) => one.version - other.version);
  return [...new Set(commands.map(({ name }) => name))].map((name) => [name, versions(name)]);
}

/** Returns a command's section. A schema that TOML cannot represent is added to `files`. */
function commandSection(name: string, versions: Commands, files: Map<string, string>): object {
  if (new Set(versions.map(({ internal }) => internal)).size > 1) {
    throw new BuildError(`Only some versions of the command ${name} are internal. Give them the same setting.`);
  }
  const typed = versions.filter(({ payload }) => Object.keys(payload).length > 0);
  const schemas = typed.map(({ version, payload }) => {
    if (fitsToml(payload)) return { version, schema: payload };
    const file = `${name}-${version}.schema.json`;
    files.set(file, `${stringifyJson(payload, 2)}\n`);
    return { version, file };
  });
  const numbers = versions.map(({ version }) => version);
  return {
    name,
    internal: versions[0]?.internal || undefined,
    versions: unless(numbers.join() === "1", numbers),
    upcasts: new Sections(versions.flatMap(({ upcasts }) => upcasts)),
    schemas: new Sections(schemas),
  };
}

/** Adds the tables' schemas to `files`, and returns their paths by table. Omits free-form and oversized schemas. */
function addRowSchemas(app: Description, files: Map<string, string>, warn?: Warn): Map<string, string> {
  const paths = new Map<string, string>();
  let total = 0;
  for (const { name, schema: declared, describesRows, isRefined } of app.tables) {
    const isFreeForm = !isRefined && Object.keys(declared).every((keyword) => keyword === "description");
    if (!describesRows || isFreeForm) continue;
    // These keywords make the row check run the module's own validation.
    const schema = { ...declared, "x-decoder": "typescript", ...(isRefined ? { "x-refined": true } : {}) };
    const [path, text] = [`schemas/tables/${name}.json`, `${stringifyJson(schema, 2)}\n`];
    const bytes = Buffer.byteLength(stringifyJson(schema));
    const omit = (reason: string) =>
      warn?.(`The schema of table ${name} is omitted, because ${reason}. Shorten it so that upgrades can check it.`);
    if (Buffer.byteLength(text) > SCHEMA_BYTES_MAX) {
      omit(`its file would exceed ${SCHEMA_BYTES_MAX >> 10} KiB`);
    } else if (total + bytes > ROW_SCHEMAS_BYTES_MAX) {
      omit(`the row schemas would total more than ${ROW_SCHEMAS_BYTES_MAX >> 10} KiB`);
    } else {
      total += bytes;
      files.set(path, text);
      paths.set(name, path);
    }
  }
  return paths;
}

function manifest(app: Description, files: Map<string, string>, warn?: Warn): string {
  const schemas = addRowSchemas(app, files, warn);
  const tables = app.tables.map(({ name, shape, converts, chain, indexes }) => ({
    name,
    shape: unless(shape === 1, shape),
    converts: unless(converts.length === 0, converts),
    chain: unless(chain.length === 0, chain),
    schema: schemas.get(name),
    indexes: new Sections(Object.entries(indexes).map(([name, index]) => ({ name, ...index }))),
  }));
  const streams = app.streams.map(({ name, eventVersion, downcasts = [] }) => {
    return { name, event_version: eventVersion, downcasts: new Sections(downcasts) };
  });
  const moves = app.moves.map(({ backKey, backQuery, ...move }) => ({
    ...move,
    back_key: backKey,
    back_query: backQuery,
  }));
  return toToml({
    application: app.name,
    version: app.version,
    about: app.about || undefined,
    module: `${app.name}.wasm`,
    endpoints: unless(app.endpoints.length === 0, app.endpoints),
    propagate_idempotency_keys: unless(!app.propagateIdempotencyKeys, true),
    config: unless(app.config.length === 0, Object.fromEntries(app.config.map(({ name, value }) => [name, value]))),
    commands: new Sections(byName(app.commands).map(([name, versions]) => commandSection(name, versions, files))),
    queries: new Sections(app.queries.map(({ name }) => ({ name }))),
    tables: new Sections(tables),
    streams: new Sections(streams),
    ...historyFields(app),
    moves: new Sections(moves),
    steps: new Sections(app.steps),
    expected_differences: new Sections(app.expectedDifferences),
  });
}

/** In client-schemas.json, a reference is resolved in the whole file, unless its schema has `$defs`. */
function selfContained(schema: JsonSchema = {}): JsonSchema {
  return stringifyJson(schema).includes('"$ref":') ? { $defs: {}, ...schema } : schema;
}

/** Returns the schemas from which `seachange app client` derives the types of replies, queries, rows and events. */
function clientSchemas(app: Description): object {
  return {
    commands: Object.fromEntries(
      byName(app.commands).map(([name, versions]) => [name, { reply: selfContained(versions.at(-1)?.reply) }]),
    ),
    queries: Object.fromEntries(
      app.queries.map(({ name, payload, reply }) => [
        name,
        { payload: selfContained(payload), reply: selfContained(reply) },
      ]),
    ),
    tables: Object.fromEntries(app.tables.map(({ name, schema }) => [name, selfContained(schema)])),
    streams: Object.fromEntries(app.streams.map(({ name, schema }) => [name, selfContained(schema)])),
  };
}

/** Returns the manifest and the schema files, by relative path. Throws a `BuildError` if a declaration is invalid. */
export function generateFiles(app: Description, warn?: Warn): Map<string, string> {
  check(app);
  checkHistory(app);
  const files = new Map<string, string>();
  files.set("client-schemas.json", `${stringifyJson(clientSchemas(app), 2)}\n`);
  files.set("manifest.toml", GENERATED + manifest(app, files, warn));
  return files;
}
