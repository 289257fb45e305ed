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

/** Returns code that fills a table with the prices 100 to 139, runs a loop, and returns the prices that it visits. */
function loop(rows: string, body: string, setup = ""): string {
  return `(() => {
    for (const row of [...prices.scan()]) prices.delete(row.keyBytes ?? row.key);
    for (let price = 100; price < 140; price++) prices.put("k" + price, { price });
    ${setup};
    const visited = [];
    for (const { key, keyBytes, document, document: { price } } of prices.${rows}) { visited.push(price); ${body} }
    return visited;
  })()`;
}

const ALL = Array.from({ length: 40 }, (_, number) => 100 + number);
const EVEN = ALL.filter((price) => price % 2 === 0);
const CHEAP = 'index("price", { end: 200 })';
const RAISE = "prices.put(keyBytes ?? key, { price: price + 10 })";
const DELETE_NEXT = 'prices.delete("k" + (price + 1))';
const OTHER_WRITE = 'if (price === 103 || price === 136) prices.delete("a")';
const DRAIN = `prices.delete(keyBytes ?? key); ${OTHER_WRITE}`;
const TAGGED = 'prices.put("t", { price: 1, tags: ["a", "b"] })';

/** Loops that write to the table that they read. */
export const LOOPS: Record<string, [code: string, visited: number[]]> = {
  "rewritten rows": [loop(CHEAP, RAISE), ALL],
  "occasional writes": [loop(CHEAP, `if (price % 5 === 4) ${RAISE}`), ALL],
  "reverse order": [
    loop('index("price", { start: 0, reverse: true })', "prices.put(key, { price: price - 10 })"),
    ALL.toReversed(),
  ],
  "a limit": [loop('index("price", { limit: 35 })', RAISE), ALL.slice(0, 35)],
  "delete and put": [loop(CHEAP, `prices.delete(key); ${RAISE}`), ALL],
  "keys as bytes": [loop(CHEAP, "prices.put(new TextEncoder().encode(key), { price: price + 10 })"), ALL],
  "binary keys": [
    loop(CHEAP, RAISE, "for (const price of [1, 2]) prices.put(Uint8Array.of(250 + price), { price })"),
    [1, 2, ...ALL],
  ],
  "a second declaration": [loop(CHEAP, 'table("prices", s.json()).put(key, { price: price + 10 })'), ALL],
  "a nested loop": [
    loop(CHEAP, `for (const row of prices.${CHEAP}) prices.put(row.key, { price: row.document.price + 20 })`),
    [100, 121, 142, 163, 184],
  ],
  "deleted index entries": [loop(CHEAP, DELETE_NEXT), EVEN],
  "deleted rows": [loop("scan()", `${RAISE}; ${DELETE_NEXT}`), EVEN],
  "another write after deletions": [loop("scan()", DRAIN), ALL],
  "another write after deletions in reverse": [loop("scan({ reverse: true })", DRAIN), ALL.toReversed()],
  "another write at a binary key": [
    loop(
      "scan({ start: 'l' })",
      DRAIN,
      "for (const price of [102, 103, 104]) prices.put(Uint8Array.of(255, price), { price })",
    ),
    [102, 103, 104],
  ],
  "another write after rows have grown": [
    loop("scan()", `table("prices", s.json()).put(key, { price, note: "x".repeat(12000) }); ${OTHER_WRITE}`),
    ALL,
  ],
  "updated rows": [loop("scan({ limit: 3 })", 'prices.put("k102", { price: 7 })'), [100, 101, 7]],
  "rows that leave the range": [loop(CHEAP, 'prices.put("k" + (price + 1), { price: 500 })'), EVEN],
  "inserted rows": [
    loop("scan({ limit: 3 })", 'prices.put("a", { price: 1 }); prices.put("k100a", { price: 2 })'),
    [100, 2, 101],
  ],
  "array elements": [loop('index("tag", { start: "a" })', 'prices.delete("k100")', TAGGED), [1, 1]],
  "array elements with an expiry time": [loop('index("tag", { start: "a" })', "prices.expire(key, 2e12)", TAGGED), [1]],
  "rewritten array elements": [loop('index("tag", { start: "a" })', "prices.put(key, document)", TAGGED), [1]],
};
