// Scans whose results must be the same on a node and in a MemoryHost.
import type { byCity, byKey } from "./fixture/app.js";

const key = (number: number) => `p${String(number).padStart(2, "0")}`;
const keys = (...numbers: number[]) => numbers.map(key);

/** There are more rows than fit in the first page of either host. */
export const PEOPLE = Array.from({ length: 40 }, (_, number) => ({
  key: key(number),
  person: { name: `Person ${number}`, city: ["Oslo", "London", "Lodz", undefined][number % 4], age: 100 - number },
}));

export const KEY_SCANS: [typeof byKey.payload.type, string[]][] = [
  [{}, PEOPLE.map(({ key }) => key)],
  [{ reverse: true }, PEOPLE.map(({ key }) => key).reverse()],
  [{ start: "p08", end: "p11" }, keys(8, 9, 10)],
  [{ prefix: "p1", limit: 2, reverse: true }, keys(19, 18)],
  [{ prefix: "p1", start: "p18", end: "q" }, keys(18, 19)],
  [{ prefix: "p1", start: "a", end: "p12" }, keys(10, 11)],
  [{ prefix: "p1", start: "q" }, []],
  [{ limit: 0 }, []],
];

export const INDEX_SCANS: [typeof byCity.payload.type, string[]][] = [
  [{}, [3, 2, 1, 0].flatMap((city) => Array.from({ length: 10 }, (_, step) => key(36 + city - 4 * step)))],
  [{ equals: ["Oslo"], reverse: true }, keys(0, 4, 8, 12, 16, 20, 24, 28, 32, 36)],
  [{ equals: ["Oslo"], start: 92, end: 100 }, keys(8, 4)],
  [{ equals: [null], limit: 2 }, keys(39, 35)],
  [{ prefix: "Lon", limit: 2 }, keys(37, 33)],
  [{ end: "M", limit: 1 }, keys(38)],
];
