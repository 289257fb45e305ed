// Named counters: a starting point for your own application.
import { application, command, query, Refusal, s, stream, table } from "seachange-sdk";

import { migrations } from "./migrations/index.js";

const Counter = s.object({ value: s.integer() });

/** One row per counter, keyed by its name. All state is stored in tables: variables are reset before every command. */
export const counters = table("counters", Counter);
export const added = stream("{{name}}.added", s.object({ counter: s.string(), by: s.integer(), value: s.integer() }));

/** Adds to a counter, and replies with its new value. */
export const add = command("add", {
  // The name becomes a key, which must have 1 to 1,024 bytes. A character has at most four.
  payload: s.object({ counter: s.string({ minLength: 1, maxLength: 256 }), by: s.integer() }),
  reply: Counter,
  run(_, { counter, by }) {
    const value = (counters.get(counter)?.value ?? 0) + by;
    // A refusal is a normal reply, whereas any other exception is a trap. In both cases, the command has no effect.
    if (!Number.isSafeInteger(value)) throw new Refusal("too_large", "a counter cannot go that far");
    counters.put(counter, { value });
    added.emit(counter, { counter, by, value });
    return { value };
  },
});

export const sum = query("sum", {
  reply: s.object({ counters: s.integer(), value: s.bigint() }),
  run() {
    const total = { counters: 0, value: 0n };
    for (const { document } of counters.scan()) {
      total.counters += 1;
      total.value += BigInt(document.value);
    }
    return total;
  },
});

export default application({
  name: "{{name}}",
  version: 1,
  about: "Named counters",
  commands: [add],
  queries: [sum],
  tables: [counters],
  streams: [added],
  migrations,
});
