// Random writes between the steps of several iterations, compared with a model that reads one row at a time.
import type { Row, Table } from "seachange-sdk";

interface Price {
  price: number;
  tags: string[];
}

/**
 * Returns the number of rows that the iterations have returned, and throws if one differs from the model. The function
 * is evaluated inside the module, so it must not refer to anything outside its body.
 */
function interleave(prices: Table<Price>, seed: number): number {
  const below = (bound: number) => (seed = (seed * 48271) % 2147483647) % bound;
  const stored = new Map<string, Price>();
  const iterations: { rows: Iterator<Row<Price>>; check: (row?: Row<Price>) => void; written: Set<string> }[] = [];
  const write = (key: string, document?: Price) => {
    if (document) prices.put(key, document);
    else prices.delete(key);
    if (document) stored.set(key, document);
    else stored.delete(key);
    for (const { written } of iterations) written.add(key);
  };
  const anyPrice = () => ({ price: 100 + below(900), tags: [`a${below(10)}`, `b${below(10)}`] });
  const open = () => {
    const [index, reverse] = [["", "price", "tag"][below(3)], below(2) === 0];
    const [returned, written] = [new Set<string>(), new Set<string>()];
    let position: string | undefined;
    const precedes = (one: string, other: string) => (reverse ? one > other : one < other);
    const check = (row?: Row<Price>) => {
      let next: { at: string; key: string } | undefined;
      stored.forEach(({ price, tags }, key) => {
        for (const value of index === "tag" ? tags : [index ? price : ""]) {
          const at = `${value}${key}`;
          if (position !== undefined && !precedes(position, at)) continue;
          if (!(returned.has(key) && written.has(key)) && (!next || precedes(at, next.at))) next = { at, key };
        }
      });
      const [actual, expected] = [row, next && { key: next.key, document: stored.get(next.key) }];
      if (JSON.stringify(actual) !== JSON.stringify(expected)) throw new Error(JSON.stringify({ actual, expected }));
      if (!next) return;
      position = next.at;
      returned.add(next.key);
      written.delete(next.key);
    };
    return { rows: index ? prices.index(index, { reverse }) : prices.scan({ reverse }), check, written };
  };
  for (const { key, keyBytes } of [...prices.scan()]) prices.delete(keyBytes ?? key);
  for (let number = 0; number < 12; number++) write(`k${below(20)}`, anyPrice());
  let count = 0;
  for (let step = 0, size = 1 + below(3); step < 80; step++) {
    const slot = below(Math.min(size, iterations.length + 1));
    const { rows, check } = (iterations[slot] ??= open());
    const row = rows.next().value as Row<Price> | undefined;
    check(row);
    if (row) count++;
    if (!row || below(30) === 0) iterations[slot] = open();
    while (below(3) === 0) write(row && below(2) ? row.key : `k${below(20)}`, below(4) ? anyPrice() : undefined);
  }
  return count;
}

/** Returns code for the fixture's `evaluate`. The compiler wraps functions in calls of `__name`. */
export const interleaving = (seed: number) => `((__name) => (${String(interleave)})(prices, ${seed}))((f) => f)`;
