// Reports the fuel that each command uses for a sample payload.
import type { Description } from "../guest/describe.js";
import { Refusal } from "../refusal.js";
import { Guest, littleEndian, withLength } from "../testing/guest.js";
import { instrument } from "../testing/meter.js";
import { Store } from "../testing/store.js";
import { compile, Trap } from "./instance.js";
import { samplesOf } from "./samples.js";

/** Returns the lines of the report, or none without a meter. */
export function describeFuel(module: Uint8Array, app: Description): string[] {
  const metered = app.commands.length > 0 ? instrument(module) : module;
  if (metered === module) return [];
  const store = new Store();
  const guest = new Guest(compile(metered), app, store);
  const lines = app.commands.map(({ name, version, payload }) => {
    const sample = Buffer.from(samplesOf(payload)[0] ?? "");
    const input = Buffer.concat([...withLength(Buffer.from(name), 2), littleEndian(version, 2), sample]);
    let remark = "";
    try {
      store.transaction(false, () => guest.call("apply", input, { timeMs: 1_000_000_000_000, index: 1n }));
    } catch (error) {
      if (!(error instanceof Refusal || error instanceof Trap)) throw error;
      remark = error instanceof Refusal ? ", until it refuses" : ", until it traps";
    }
    return `  ${name}${version > 1 ? ` (version ${version})` : ""}: ${guest.fuel.toLocaleString("en-US")}${remark}`;
  });
  return ["Fuel of each command, for a generated payload and empty tables:", ...lines];
}
