// TextEncoder and TextDecoder, for UTF-8.
import { native } from "../native.js";

/** Replaces unpaired surrogates with U+FFFD. */
export function wellFormed(text: string): string {
  return (text as string & { toWellFormed(): string }).toWellFormed();
}

export class TextEncoder {
  readonly encoding = "utf-8";

  encode(text = ""): Uint8Array {
    return native.toUtf8(wellFormed(String(text)));
  }

  encodeInto(text: string, target: Uint8Array): { read: number; written: number } {
    const bytes = this.encode(text);
    const fitting = bytes.subarray(0, completeLength(bytes.subarray(0, target.length)));
    target.set(fitting);
    return { read: native.fromUtf8(fitting, false)?.length ?? 0, written: fitting.length };
  }
}

export class TextDecoder {
  readonly encoding = "utf-8";
  readonly fatal: boolean;
  readonly ignoreBOM: boolean;
  /** The start of a character that the next chunk completes. */
  #pending: Uint8Array = new Uint8Array();
  #hasStarted = false;

  constructor(label = "utf-8", { fatal = false, ignoreBOM = false } = {}) {
    if (!/^utf-?8$/i.test(label)) throw new RangeError(`The encoding ${label} is not supported. Only UTF-8 is.`);
    this.fatal = fatal;
    this.ignoreBOM = ignoreBOM;
  }

  decode(input: ArrayBuffer | ArrayBufferView = new ArrayBuffer(0), { stream = false } = {}): string {
    const chunk = ArrayBuffer.isView(input)
      ? new Uint8Array(input.buffer, input.byteOffset, input.byteLength)
      : new Uint8Array(input);
    const bytes = new Uint8Array(this.#pending.length + chunk.length);
    bytes.set(this.#pending);
    bytes.set(chunk, this.#pending.length);
    const length = stream ? completeLength(bytes) : bytes.length;
    this.#pending = bytes.slice(length);
    const text = native.fromUtf8(bytes.subarray(0, length), this.fatal);
    if (text === undefined) throw new TypeError("The data is not valid UTF-8.");
    const hasMark = !this.ignoreBOM && !this.#hasStarted && text.startsWith("\ufeff");
    this.#hasStarted = stream && (this.#hasStarted || length > 0);
    return hasMark ? text.slice(1) : text;
  }
}

/** Returns the length of the bytes without an incomplete last character. */
function completeLength(bytes: Uint8Array): number {
  for (let back = 1; back <= 3; back++) {
    const byte = bytes[bytes.length - back] ?? 0;
    if ((byte & 0xc0) === 0x80) continue;
    // The number of leading ones in a character's first byte is its length.
    const isShort = byte >= 0xc2 && byte <= 0xf4 && Math.clz32(~byte << 24) > back;
    // If further bytes can complete the character, it is decoded as only one replacement character.
    return isShort && native.fromUtf8(bytes.subarray(-back), false)?.length === 1 ? bytes.length - back : bytes.length;
  }
  return bytes.length;
}
