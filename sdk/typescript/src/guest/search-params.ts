// URLSearchParams, as specified by https://url.spec.whatwg.org/#interface-urlsearchparams.
import { native } from "../native.js";
import { wellFormed } from "./text.js";

type Pair = [name: string, value: string];

function text(value: unknown): string {
  return wellFormed(String(value));
}

function encode(plain: string): string {
  return encodeURIComponent(plain).replace(/[!'()~]|%20/g, (found) =>
    found === "%20" ? "+" : `%${found.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

function decode(encoded: string): string {
  return encoded.replaceAll("+", " ").replace(/(%[\da-f]{2})+/gi, (escapes) => {
    const bytes = Uint8Array.from(escapes.slice(1).split("%"), (digits) => parseInt(digits, 16));
    return native.fromUtf8(bytes, false) ?? "";
  });
}

class URLSearchParams {
  #pairs: Pair[] = [];

  constructor(source: string | Iterable<Iterable<unknown>> | object = "") {
    if (typeof source === "object" && source !== null) {
      for (const item of Symbol.iterator in source ? source : Object.entries(source)) {
        const pair = typeof item === "string" ? [] : [...item];
        if (pair.length !== 2) throw new TypeError("Each parameter must be a pair of a name and a value.");
        this.append(pair[0], pair[1]);
      }
      return;
    }
    for (const parameter of text(source).replace(/^\?/, "").split("&")) {
      const [name = "", ...value] = parameter.split("=");
      if (parameter) this.#pairs.push([decode(name), decode(value.join("="))]);
    }
  }

  get size(): number {
    return this.#pairs.length;
  }

  get [Symbol.toStringTag](): string {
    return "URLSearchParams";
  }

  append(name: unknown, value: unknown): void {
    this.#pairs.push([text(name), text(value)]);
  }

  #find(name: unknown, value?: unknown): Pair[] {
    const wanted = text(name);
    return this.#pairs.filter((pair) => pair[0] === wanted && (value === undefined || pair[1] === text(value)));
  }

  delete(name: unknown, value?: unknown): void {
    const found = new Set(this.#find(name, value));
    this.#pairs = this.#pairs.filter((pair) => !found.has(pair));
  }

  get(name: unknown): string | null {
    return this.#find(name)[0]?.[1] ?? null;
  }

  getAll(name: unknown): string[] {
    return this.#find(name).map((pair) => pair[1]);
  }

  has(name: unknown, value?: unknown): boolean {
    return this.#find(name, value).length > 0;
  }

  set(name: unknown, value: unknown): void {
    const [first] = this.#find(name);
    if (!first) return this.append(name, value);
    first[1] = text(value);
    this.#pairs = this.#pairs.filter((pair) => pair === first || pair[0] !== first[0]);
  }

  sort(): void {
    this.#pairs.sort((one, other) => Number(one[0] > other[0]) - Number(one[0] < other[0]));
  }

  *entries(): Generator<Pair> {
    for (let at = 0, pair; (pair = this.#pairs[at]); at++) yield [pair[0], pair[1]];
  }

  *keys(): Generator<string> {
    for (const pair of this) yield pair[0];
  }

  *values(): Generator<string> {
    for (const pair of this) yield pair[1];
  }

  [Symbol.iterator](): Generator<Pair> {
    return this.entries();
  }

  forEach(visit: (value: string, name: string, all: this) => void, receiver?: unknown): void {
    for (const [name, value] of this) visit.call(receiver, value, name, this);
  }

  toString(): string {
    return this.#pairs.map((pair) => pair.map(encode).join("=")).join("&");
  }
}

Object.assign(globalThis, { URLSearchParams });
