/** Row keys, which are arbitrary bytes. */

export interface Key {
  bytes: Uint8Array;
  /** The key as text, if it is valid UTF-8. */
  text?: string;
  /** The bytes in hexadecimal, which identify the key. */
  hex: string;
}

const INVISIBLE = /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}\u00a0\u00ad\u200b\u2060\ufeff]|(?<=^| ) | $/gu;
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

export function fromBase64(encoded: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(atob(encoded), (character) => character.charCodeAt(0));
}

export function keyOfBytes(bytes: Uint8Array): Key {
  try {
    return { bytes, hex: toHex(bytes), text: decoder.decode(bytes) };
  } catch {
    return { bytes, hex: toHex(bytes) };
  }
}

export function keyOfText(text: string): Key {
  return keyOfBytes(new TextEncoder().encode(text));
}

/** Returns the smallest key that is greater than `key`. */
export function successor(key: Key): Key {
  return keyOfBytes(Uint8Array.of(...key.bytes, 0));
}

/** Returns a key as a request parameter. The client accepts bytes, but OpenAPI can describe them only as a string. */
export function keyParameter(key: Key): string {
  return key.bytes as unknown as string;
}

/** Returns a key for display. Invisible characters are escaped, and a binary key is shown in hexadecimal. */
export function keyLabel({ text, hex }: Key): string {
  if (text === undefined) {
    return `0x${hex}`;
  }
  if (text.trim() === "") {
    return JSON.stringify(text);
  }
  return text.replace(INVISIBLE, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

export function tablePath({ app, table }: { app: string; table: string }): string {
  return `/data/${encodeURIComponent(app)}/${encodeURIComponent(table)}`;
}

export function rowPath(source: { app: string; table: string }, key: Key): string {
  const search = new URLSearchParams(key.text === undefined ? { hex: key.hex } : { key: key.text });
  return `${tablePath(source)}/row?${search.toString()}`;
}

/** Returns the key in the query string of a `rowPath`, if it has a valid one. */
export function keyOfSearch(search: URLSearchParams): Key | undefined {
  const [text, hex] = [search.get("key"), search.get("hex") ?? ""];
  if (text !== null) {
    return keyOfText(text);
  }
  const isValid = /^([0-9a-f]{2})+$/i.test(hex);
  return isValid ? keyOfBytes(Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16))) : undefined;
}
