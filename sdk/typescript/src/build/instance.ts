// Runs a module in Node.js.

/** The part of the WebAssembly API that is used here. TypeScript declares it only together with the DOM. */
interface Engine {
  Module: new (bytes: Uint8Array) => CompiledModule;
  Instance: new (module: CompiledModule, imports: object) => { exports: Record<string, unknown> };
  RuntimeError: new () => Error;
}
export type CompiledModule = object;

const engine = (globalThis as unknown as { WebAssembly: Engine }).WebAssembly;

/** A failure of the application's code, such as an uncaught exception. On a node, it can trigger a revert. */
export class Trap extends Error {
  override name = "Trap";
}

export function compile(bytes: Uint8Array): CompiledModule {
  return new engine.Module(bytes);
}

export class Instance {
  /** The memory, which never grows. */
  readonly memory: Buffer;
  protected readonly exports: Record<string, unknown>;

  constructor(module: CompiledModule, imports: object) {
    this.exports = new engine.Instance(module, { app_1: imports }).exports;
    this.memory = Buffer.from((this.exports["memory"] as { buffer: ArrayBuffer }).buffer);
  }

  /** Calls an export. Throws a `Trap` if it traps, after which the instance must not be called again. */
  call(name: string, ...parameters: number[]): number | bigint {
    try {
      return (this.exports[name] as (...parameters: number[]) => number | bigint)(...parameters);
    } catch (error) {
      if (!(error instanceof engine.RuntimeError || error instanceof RangeError)) throw error;
      throw new Trap(this.trapMessage() || `the calls are probably nested too deeply (${error.message})`);
    }
  }

  /** Calls an export that returns an address and a length, and returns a copy of those bytes. */
  output(name: string, ...parameters: number[]): Buffer {
    const location = BigInt(this.call(name, ...parameters));
    return this.read(Number(location >> 32n), Number(location & 0xffffffffn));
  }

  read(address: number, length: number): Buffer {
    return Buffer.from(this.memory.subarray(address, address + length));
  }

  /** Returns the lines that the last call has logged. */
  log(): string[] {
    return this.#message(0).split("\n").slice(0, -1);
  }

  protected trapMessage(): string {
    return this.#message(8);
  }

  #message(offset: number): string {
    const address = (this.exports["app_1_messages"] as { value: number }).value + offset;
    return this.read(this.memory.readUInt32LE(address), this.memory.readUInt32LE(address + 4)).toString();
  }
}
