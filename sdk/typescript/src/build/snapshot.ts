// Builds a module: runs the top level of the bundle in the runtime, and saves the resulting memory.
import { readFileSync, realpathSync } from "node:fs";

import type { Description } from "../guest/describe.js";
import { bundle } from "./bundle.js";
import { BuildError } from "./error.js";
import { compile, Instance, Trap, type CompiledModule } from "./instance.js";
import { parseJson } from "./json.js";
import { dataAddresses, withMemory } from "./sections.js";

export const DEFAULT_ENTRY = "src/app.ts";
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

function start(runtime: CompiledModule): Instance {
  const unavailable = () => {
    throw new BuildError("The application cannot use the host while it is being built.");
  };
  return new Instance(runtime, new Proxy({}, { get: () => unavailable }));
}

/** Copies an input of the build to the instance, followed by a zero byte. Returns its address. */
function stage(instance: Instance, bytes: Uint8Array): number {
  const address = Number(instance.call("build_stage", bytes.length + 1));
  instance.memory.set(bytes, address);
  return address;
}

function snapshot(script: Uint8Array, sourceMap: Uint8Array): Omit<Built, "licenses"> {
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
  return { ...built, licenses };
}
