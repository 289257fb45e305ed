// Reads and writes the sections of a WebAssembly module.

const HEADER_BYTES = 8;
const [CUSTOM, DATA, DATA_COUNT] = [0, 11, 12];
const [I32_CONST, END] = [0x41, 0x0b];

class Reader {
  position = 0;
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  /** Reads a non-negative integer in LEB128. */
  integer(): number {
    const byte = this.bytes[this.position++] ?? 0;
    return byte < 0x80 ? byte : (byte & 0x7f) + 0x80 * this.integer();
  }

  /** Reads bytes that are preceded by their length. */
  vector(): Uint8Array {
    const length = this.integer();
    return this.bytes.subarray(this.position, (this.position += length));
  }
}

/** Encodes a non-negative integer in LEB128, so that it has the same value whether it is read as signed or unsigned. */
function integer(value: number): number[] {
  return value < 0x40 ? [value] : [(value & 0x7f) | 0x80, ...integer(value >>> 7)];
}

function vector(bytes: Uint8Array): Buffer {
  return Buffer.concat([Uint8Array.from(integer(bytes.length)), bytes]);
}

function sections(module: Uint8Array): [id: number, contents: Uint8Array][] {
  const reader = new Reader(module.subarray(HEADER_BYTES));
  const found: [number, Uint8Array][] = [];
  while (reader.position < reader.bytes.length) found.push([reader.integer(), reader.vector()]);
  return found;
}

/** Returns the addresses of the runtime's two data segments. */
export function dataAddresses(module: Uint8Array): { constants: number; variables: number } {
  const reader = new Reader(sections(module).find(([id]) => id === DATA)?.[1] ?? new Uint8Array());
  const addresses = Array.from({ length: reader.integer() }, () => {
    const [, , address] = [reader.integer(), reader.integer(), reader.integer(), reader.integer(), reader.vector()];
    return address;
  });
  const [constants, variables, other] = addresses;
  if (constants === undefined || variables === undefined || other !== undefined) {
    throw new Error("runtime.wasm is damaged: it must have two data segments");
  }
  return { constants, variables };
}

/** Returns a module whose memory is initialized with `image` at `address`, and that has one more custom section. */
export function withMemory(
  module: Uint8Array,
  address: number,
  image: Uint8Array,
  custom: [name: string, text: string],
): Buffer {
  const replaced = new Map([
    [DATA_COUNT, Buffer.from([1])],
    [DATA, Buffer.concat([Uint8Array.from([1, 0, I32_CONST, ...integer(address), END]), vector(image)])],
  ]);
  const note = Buffer.concat([vector(Buffer.from(custom[0])), Buffer.from(custom[1])]);
  const all = [...sections(module), [CUSTOM, note] as const];
  const encoded = all.flatMap(([id, contents]) => [Uint8Array.of(id), vector(replaced.get(id) ?? contents)]);
  return Buffer.concat([module.subarray(0, HEADER_BYTES), ...encoded]);
}
