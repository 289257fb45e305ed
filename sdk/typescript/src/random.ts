// The source of all random values.
import { native } from "./native.js";
import { s } from "./schema.js";

/** Whether to ask for the keyed generator. Only commands and queries can read `/config`. */
export const generator = { isKeyed: false };

const BYTES = s.bytes().handle;

/** Returns 64 bits from the generator that is keyed by the cluster's secret, or from the unkeyed one below level 4. */
export function randomBits(): bigint {
  const bytes = generator.isKeyed && (native.get("/config", "/random", BYTES) as Uint8Array | undefined);
  if (!bytes) {
    generator.isKeyed = false;
    return native.randomBits();
  }
  return new DataView(bytes.buffer).getBigUint64(0, true);
}

export function randomFraction(): number {
  return generator.isKeyed ? Number(randomBits() >> 11n) / 0x20_0000_0000_0000 : native.random();
}
