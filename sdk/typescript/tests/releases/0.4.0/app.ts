// An application for the SDK of release 0.4.0 (commit bd3e794). Frozen: do not edit.
import {
  application,
  type Chain,
  chain,
  command,
  type Group,
  type Grouping,
  type Infer,
  query,
  s,
  type Step,
  step,
  table,
} from "seachange-sdk";

const Named = s.object({ name: s.string() });
const Guest = s.object({ name: s.string(), visits: s.integer({ minimum: 0 }) });

const conversions: Chain<Infer<typeof Guest>> = chain(1, s.object({ called: s.string() }))
  .to(2, Named, { up: ({ called }) => ({ name: called }), down: ({ name }) => ({ called: name }) })
  .to(3, Guest, { up: ({ name }) => ({ name, visits: 0 }), down: ({ name }) => ({ name }) });
export const guests = table("guests", Guest, {
  shape: 3,
  chain: conversions,
  indexes: { visits: { fields: ["visits"] } },
});

const oldRooms = table("rooms", s.object({ floor: s.integer(), beds: s.array(s.string()) }));
export const rooms = table("rooms", s.object({ floor: s.integer() }));
export const beds = table("beds", s.object({ room: s.string(), size: s.string() }));

const byRoom: Grouping = "field:room";
const bedsToRows: Step = step({
  name: "beds-to-rows",
  from: { rooms: "key" },
  to: { rooms: "key", beds: byRoom },
  up(group: Group) {
    const room = group.row(oldRooms);
    if (!room) return;
    group.put(rooms, group.id, { floor: room.floor });
    for (const size of room.beds) group.put(beds, `${group.id}/${size}`, { room: group.id, size });
  },
  down(group: Group) {
    const room = group.row(rooms);
    if (room) group.put(oldRooms, group.id, { ...room, beds: group.rows(beds).map((bed) => bed.document.size) });
  },
});

export const arrive = command("arrive", {
  payload: s.object({ form: s.string(), atMs: s.integer() }),
  reply: s.string(),
  run(_, { form, atMs }) {
    const name = new URLSearchParams(form).get("name") ?? "";
    console.assert(name !== "", "the form has no name");
    guests.put(name, { name, visits: (guests.get(name)?.visits ?? 0) + 1 });
    const format = new Intl.DateTimeFormat("en-US", { timeZone: "Asia/Tokyo", dateStyle: "medium" });
    return format.format(new Date(atMs));
  },
});

// Each guest moves ahead in the index, and must not be returned again.
export const celebrate = command("celebrate", {
  payload: s.integer(),
  reply: s.integer(),
  run(_, bonus) {
    let count = 0;
    for (const { key, document } of guests.index("visits")) {
      guests.put(key, { ...document, visits: document.visits + bonus });
      count++;
    }
    return count;
  },
});

export const draw = command("draw", {
  payload: s.integer({ minimum: 1 }),
  reply: s.integer(),
  run: (_, tickets) => Math.floor(Math.random() * tickets),
});

export const names = query("names", {
  payload: s.string(),
  run: (_, prefix) =>
    Array.from(guests.scan({ prefix }), (row) => row.document.name).sort((a, b) => a.localeCompare(b, "en-US")),
});

export default application({
  name: "hotel",
  version: 1,
  commands: [arrive, celebrate, draw],
  queries: [names],
  tables: [guests, rooms, beds],
  steps: [bedsToRows],
});
