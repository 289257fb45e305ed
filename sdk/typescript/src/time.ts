/** Returns the first log time that is not before the argument `atMs`. */
export function logTime(atMs: number): number {
  if (typeof atMs === "number" && atMs >= 0 && atMs <= Number.MAX_SAFE_INTEGER) return Math.ceil(atMs);
  throw new RangeError(`atMs must be a non-negative number of milliseconds since the Unix epoch, but is ${atMs}.`);
}
