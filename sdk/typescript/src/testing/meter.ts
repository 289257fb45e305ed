// A node's limits on fuel and call depth. The rules are those of crates/host/src/wasm/meter.
import { execFileSync } from "node:child_process";

import { Instance, Trap } from "../build/instance.js";

const FUEL_MAX = 200_000_000n;
const DEPTH_MAX = 16 << 20;

/** Adds a node's metering to a module, if `seachange app test` or the user has named a binary that can do so. */
export function instrument(module: Uint8Array): Uint8Array {
  const binary = process.env["SEACHANGE_METER"];
  return binary ? execFileSync(binary, ["app", "instrument"], { input: module, maxBuffer: Infinity }) : module;
}

/** An instance that enforces the limits if its module is instrumented. */
export class MeteredInstance extends Instance {
  readonly #fuel = this.exports["seachange:budget"] as { value: bigint } | undefined;
  readonly #depth = this.exports["seachange:depth"] as { value: number } | undefined;
  #fuelAtTrap: number | undefined;

  refuel(): void {
    if (this.#fuel) this.#fuel.value = FUEL_MAX;
  }

  /** The fuel that was used since `refuel`. */
  get fuelUsed(): number {
    return this.#fuelAtTrap ?? Number(FUEL_MAX - (this.#fuel?.value ?? FUEL_MAX));
  }

  /** Deducts the cost of a host function that is known only after the call. */
  spend(units: number): void {
    if (this.#fuel) this.#fuel.value -= BigInt(units);
  }

  override call(name: string, ...parameters: number[]): number | bigint {
    const [fuel, depth] = [this.#fuel, this.#depth];
    if (!fuel || !depth) return super.call(name, ...parameters);
    depth.value = DEPTH_MAX;
    try {
      const result = super.call(name, ...parameters);
      if (fuel.value >= 0n) return result;
    } catch (error) {
      if (depth.value >= 0 && fuel.value >= 0n) throw error;
    }
    let message =
      depth.value < 0
        ? "depth_exhausted: the calls are nested too deeply"
        : "fuel_exhausted: the handler used up its fuel";
    this.#fuelAtTrap = Math.min(this.fuelUsed, Number(FUEL_MAX));
    [fuel.value, depth.value] = [FUEL_MAX, DEPTH_MAX];
    try {
      super.call("seachange_trap_position");
    } catch {
      message += this.trapMessage();
    }
    throw new Trap(message);
  }
}
