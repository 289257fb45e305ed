type ViewConstructor = new (buffer: ArrayBuffer, offset: number, length: number) => object;

const ERRORS = [EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];

export function structuredClone<T>(value: T): T {
  return clone(value, new Map()) as T;
}

/** `copies` maps each object that has been visited to its copy, which preserves cycles and shared references. */
function clone(value: unknown, copies: Map<object, object>): unknown {
  if (typeof value === "function" || typeof value === "symbol" || value instanceof Promise) {
    throw new DOMException(
      `A ${typeof value === "object" ? "promise" : typeof value} cannot be cloned.`,
      "DataCloneError",
    );
  }
  if (typeof value !== "object" || value === null) return value;
  const known = copies.get(value);
  if (known) return known;
  const copy = shallowCopy(value, copies);
  copies.set(value, copy);
  if (value instanceof Map) {
    for (const [key, item] of value) (copy as typeof value).set(clone(key, copies), clone(item, copies));
  } else if (value instanceof Set) {
    for (const item of value) (copy as typeof value).add(clone(item, copies));
  } else if (value instanceof Error) {
    for (const name of ["stack", "cause"] as const) {
      if (name in value)
        Object.defineProperty(copy, name, { value: clone(value[name], copies), writable: true, configurable: true });
    }
  } else if (!ArrayBuffer.isView(value) && !(value instanceof String)) {
    for (const [name, item] of Object.entries(value)) {
      Object.defineProperty(copy, name, {
        value: clone(item, copies),
        writable: true,
        enumerable: true,
        configurable: true,
      });
    }
  }
  return copy;
}

/** Returns an object of the same built-in class, without the original's entries and properties. */
function shallowCopy(value: object, copies: Map<object, object>): object {
  if (Array.isArray(value)) return new Array<unknown>(value.length);
  if (value instanceof Map) return new Map();
  if (value instanceof Set) return new Set();
  if (value instanceof Date) return new Date(value.getTime());
  if (value instanceof RegExp) return new RegExp(value);
  if (value instanceof ArrayBuffer) return value.slice(0);
  if (value instanceof DOMException) return new DOMException(value.message, value.name);
  if (value instanceof Error) return new (ERRORS.find(({ name }) => name === value.name) ?? Error)(value.message);
  if (value instanceof Number || value instanceof String || value instanceof Boolean)
    return Object(value.valueOf()) as object;
  if (!ArrayBuffer.isView(value)) return {};
  const length = value instanceof DataView ? value.byteLength : (value as Uint8Array).length;
  return new (value.constructor as ViewConstructor)(
    clone(value.buffer, copies) as ArrayBuffer,
    value.byteOffset,
    length,
  );
}
