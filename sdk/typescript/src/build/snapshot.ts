// Builds a module: runs the top level of the bundle in the runtime, and saves the resulting memory.
import { readFileSync, realpathSync } from "node:fs";
import { runInNewContext } from "node:vm";

import type { Description } from "../guest/describe.js";
import type { JsonSchema } from "../schema.js";
import { bundle } from "./bundle.js";
import { BuildError } from "./error.js";
import { compile, Instance, Trap, type CompiledModule } from "./instance.js";
import { parseJson } from "./json.js";
import { samplesOf } from "./samples.js";
import { dataAddresses, withMemory } from "./sections.js";

export const DEFAULT_ENTRY = "src/app.ts";
/** The time after which a refinement is assumed to loop on its sample. */
const WARMING_MS_MAX = 30_000;
const MODULE_BYTES_MAX = 8 << 20;
/** `seachange app install` searches a module for this text to learn that its timers record their payload version. */
const TIMER_VERSIONS = "/timers/version/";

export interface Built {
  module: Uint8Array;
  description: Description;
  /** The lines that the top level has logged. */
  log: string[];
  /** The number of bytes that the module resets before every call. */
  stateBytes: number;
  /** The license comments of the bundled sources. */
  licenses: string;
}

function start(runtime: CompiledModule, imports: Record<string, unknown> = {}): Instance {
  const unavailable = () => {
    throw new BuildError("The application cannot use the host while it is being built.");
  };
  return new Instance(runtime, new Proxy({}, { get: (_, name: string) => imports[name] ?? unavailable }));
}

/** Copies an input of the build to the instance, followed by a zero byte. Returns its address. */
function stage(instance: Instance, bytes: Uint8Array): number {
  const address = Number(instance.call("build_stage", bytes.length + 1));
  instance.memory.set(bytes, address);
  return address;
}

type Snapshot = Omit<Built, "licenses">;

function snapshot(script: Uint8Array, sourceMap: Uint8Array): Snapshot {
  const runtime = readFileSync(new URL("../../runtime/runtime.wasm", import.meta.url));
  const compiled = compile(runtime);
  const compiler = start(compiled);
  const bytecode = compiler.output("build_compile", stage(compiler, script), script.length, stage(compiler, sourceMap));

  const instance = start(compiled);
  instance.call("build_evaluate", stage(instance, bytecode), bytecode.length, stage(instance, sourceMap));
  const log = instance.log();
  const { constants, variables } = dataAddresses(runtime);
  const end = Number(instance.call("build_seal", variables, sourceMap.length));
  const module = withMemory(runtime, constants, instance.read(constants, end - constants), [
    "seachange-sdk",
    TIMER_VERSIONS,
  ]);

  instance.call("buffer", 0);
  const description = parseJson(instance.output("build_describe").subarray(1).toString()) as Description;
  return { module, description, log, stateBytes: Number(instance.call("build_snapshot_bytes")) };
}

/** Returns the JSON Schemas of the arguments of `s.standard`, or none if their defaults need more than time and randomness. */
function librarySchemas(module: Uint8Array): JsonSchema[] {
  const instance = start(compile(module), { time: () => 0n, index: () => 0n, random: () => 0n });
  const input = Buffer.from("\x0a\0/libraries");
  try {
    const address = Number(instance.call("buffer", input.length));
    instance.memory.set(input, address);
    const schemas = parseJson(instance.output("query", address, input.length).subarray(1).toString());
    return Array.isArray(schemas) ? (schemas as JsonSchema[]) : [];
  } catch (error) {
    if (error instanceof Trap || error instanceof BuildError) return [];
    throw error;
  }
}

/** Builds the module again, after its top level has validated samples with the schemas of other libraries. */
function warm(cold: Snapshot, script: string, sourceMap: Uint8Array): Snapshot {
  const samples = librarySchemas(cold.module).map(samplesOf);
  let [best, accepted] = [cold, samples.map((): string[] => [])];
  // A refinement traps if it uses the clock or a table, or has side effects. The other schemas are found by bisection.
  const add = (start: number, end: number): void => {
    const tried = accepted.map((known, position) =>
      position >= start && position < end ? (samples[position] ?? []) : known,
    );
    try {
      const text = `${script}\nfunction seachangeSamples() { return ${JSON.stringify(tried)}; }`;
      const build = () => snapshot(Buffer.from(text), sourceMap);
      const built = runInNewContext("build()", { build }, { timeout: WARMING_MS_MAX }) as Snapshot;
      if (built.module.length <= MODULE_BYTES_MAX) [best, accepted] = [built, tried];
    } catch (error) {
      if ((error as { code?: string }).code === "ERR_SCRIPT_EXECUTION_TIMEOUT") return;
      if (!(error instanceof Trap)) throw error;
      const middle = (start + end) >> 1;
      if (middle === start) return;
      add(start, middle);
      add(middle, end);
    }
  };
  if (samples.length > 0) add(0, samples.length);
  return { ...cold, module: best.module, stateBytes: best.stateBytes };
}

/** Builds the application whose entry file, relative to the project's directory, exports it. */
export function buildModule(project: string, entry: string): Built {
  const { script, sourceMap, licenses } = bundle(realpathSync(project), entry);
  let built;
  try {
    built = snapshot(Buffer.from(script), sourceMap);
  } catch (error) {
    throw error instanceof Trap
      ? new BuildError(`The application failed while it was loading:\n${error.message}`)
      : error;
  }
  if (built.module.length > MODULE_BYTES_MAX) {
    throw new BuildError(
      `The module has ${built.module.length} bytes, which exceeds the limit of ${MODULE_BYTES_MAX}. ` +
        "Import fewer packages, and move large constants into a table.",
    );
  }
  return { ...warm(built, script, sourceMap), licenses };
}
