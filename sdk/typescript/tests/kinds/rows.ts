// Migrations of single rows, with and without lookups.
import { convertGroups, convertRows, renameTable, s, table, undo, type Json } from "seachange-sdk";

import { many, type Kind } from "./kind.js";

const text = s.string();
const integer = s.integer();

function shiftEnum(): Kind {
  const before = table("statuses", s.object({ visibility: s.enum([0, 1]), spoiler: text }));
  const after = table("statuses", s.object({ visibility: s.enum([0, 1, 2]), language: text }));
  const shift = convertRows({
    from: before,
    to: after,
    up: ({ visibility }) => ({ visibility: visibility === 1 ? 2 : 0, language: "en" }),
    down: ({ visibility }) => ({ visibility: visibility === 0 ? 0 : 1, spoiler: "" }),
  });
  return {
    before: [before],
    after: [after],
    migrations: [[shift]],
    rows: { "statuses a": { visibility: 0, spoiler: "x" }, "statuses b": { visibility: 1, spoiler: "y" } },
    upgraded: { "statuses a": { visibility: 0, language: "en" }, "statuses b": { visibility: 2, language: "en" } },
    newWrites: { "statuses a": { visibility: 1, language: "de" }, "statuses c": { visibility: 1, language: "fr" } },
    reverted: { "statuses a": { visibility: 1, spoiler: "x" }, "statuses c": { visibility: 1, spoiler: "" } },
    oldWrites: { "statuses b": null, "statuses c": { visibility: 0, spoiler: "z" } },
    upgradedAgain: { "statuses b": null, "statuses c": { visibility: 0, language: "fr" } },
  };
}

/** A migration, its undoing and its repetition. Each of them must run. */
function redoneConversion(): Kind {
  const euros = table("prices", s.object({ amount: s.number() }));
  const cents = table("prices", s.object({ amount: integer }));
  const toCents = convertRows({
    from: euros,
    to: cents,
    up: ({ amount }) => ({ amount: Math.round(amount * 100) }),
    down: ({ amount }) => ({ amount: amount / 100 }),
  });
  return {
    before: [euros],
    after: [cents],
    migrations: [[toCents], undo(toCents), [toCents]],
    rows: { "prices tea": { amount: 12 } },
    upgraded: { "prices tea": { amount: 1200 } },
    newWrites: { "prices tea": { amount: 1250 } },
    reverted: { "prices tea": { amount: 12.5 } },
    oldWrites: { "prices jam": { amount: 3 } },
    upgradedAgain: { "prices jam": { amount: 300 } },
  };
}

function renamedTable(): Kind {
  const Account = s.object({ balance: integer });
  return {
    before: [table("accounts", Account)],
    after: [table("wallets", Account)],
    migrations: [[renameTable("accounts", "wallets")]],
    rows: { "accounts a": { balance: 1 } },
    upgraded: { "accounts a": null, "wallets a": { balance: 1 } },
    newWrites: { "wallets b": { balance: 2 } },
    reverted: { "accounts b": { balance: 2 } },
    oldWrites: { "accounts a": null },
    upgradedAgain: { "wallets a": null },
  };
}

function polymorphicReference(): Kind {
  const follows = table("follows", s.object({ account: text }));
  const mentions = table("mentions", s.object({ account: text, status: text }));
  const mentioners = table("mentions", s.object({ account: text }));
  const before = table("notices", s.object({ activity: text }));
  const after = table("notices", s.object({ type: text, id: text, from: text.nullable() }));
  const backfill = convertGroups({
    from: [before],
    to: [after],
    reads: [follows, mentioners],
    up(group) {
      for (const { key, document } of group.rows(before)) {
        const [type = "", id = ""] = document.activity.split(":");
        const from = group.lookup(type === "follow" ? follows : mentioners, id)?.account ?? null;
        group.put(after, key, { type, id, from });
      }
    },
    down(group) {
      const row = group.row(after);
      if (row) group.put(before, group.id, { activity: `${row.type}:${row.id}` });
    },
  });
  return {
    before: [follows, mentions, before],
    after: [follows, mentions, after],
    migrations: [[backfill]],
    rows: {
      "follows 1": { account: "ada" },
      "mentions 1": { account: "bea", status: "s" },
      "notices a": { activity: "follow:1" },
      "notices b": { activity: "mention:1" },
    },
    upgraded: {
      "notices a": { type: "follow", id: "1", from: "ada" },
      "notices b": { type: "mention", id: "1", from: "bea" },
    },
    newWrites: { "notices c": { type: "follow", id: "9", from: "cy" } },
    reverted: { "notices c": { activity: "follow:9" } },
    oldWrites: { "mentions 1": { account: "dan", status: "s" } },
    upgradedAgain: {
      "mentions 1": { account: "dan", status: "s" },
      "notices b": { type: "mention", id: "1", from: "dan" },
    },
  };
}

function lookupInSameTable(): Kind {
  const before = table("statuses", s.object({ author: text, parent: text.nullable() }));
  const after = table("statuses", s.object({ author: text, parent: text.nullable(), repliesTo: text.nullable() }));
  const authors = table("statuses", s.object({ author: text }));
  const backfill = convertGroups({
    from: [before],
    to: [after],
    reads: [authors],
    up(group) {
      for (const { key, document } of group.rows(before)) {
        const parent = document.parent === null ? undefined : group.lookup(authors, document.parent);
        group.put(after, key, { ...document, repliesTo: parent?.author ?? null });
      }
    },
    down: (group) => group.rows(after).forEach(({ key, document }) => group.put(before, key, document)),
  });
  return {
    before: [before],
    after: [after],
    migrations: [[backfill]],
    rows: { "statuses 1": { author: "ada", parent: null }, "statuses 2": { author: "bea", parent: "1" } },
    upgraded: {
      "statuses 1": { author: "ada", parent: null, repliesTo: null },
      "statuses 2": { author: "bea", parent: "1", repliesTo: "ada" },
    },
    newWrites: { "statuses 3": { author: "cy", parent: "2", repliesTo: "bea" } },
    reverted: { "statuses 3": { author: "cy", parent: "2" } },
    oldWrites: { "statuses 4": { author: "dan", parent: "3" } },
    upgradedAgain: { "statuses 4": { author: "dan", parent: "3", repliesTo: "cy" } },
  };
}

const rooms = table("rooms", s.object({ version: text }));
const plainEvents = table("events", s.object({ room: text }));
const versionedEvents = table("events", s.object({ room: text, version: text.nullable() }));

const copyVersion = convertGroups({
  from: [plainEvents],
  to: [versionedEvents],
  reads: [rooms],
  up(group) {
    const row = group.row(plainEvents);
    if (row) group.put(versionedEvents, group.id, { ...row, version: group.lookup(rooms, row.room)?.version ?? null });
  },
  down: (group) => group.rows(versionedEvents).forEach(({ key, document }) => group.put(plainEvents, key, document)),
});

function popularParent(): Kind {
  const children = (document: Json) => many("events ", 1100, document);
  return {
    before: [rooms, plainEvents],
    after: [rooms, versionedEvents],
    migrations: [[copyVersion]],
    rows: { "rooms r": { version: "1" }, ...children({ room: "r" }) },
    upgraded: children({ room: "r", version: "1" }),
    newWrites: { "events new": { room: "r", version: "1" }, "rooms q": { version: "5" } },
    reverted: { "events new": { room: "r" }, "rooms q": { version: "5" } },
    oldWrites: { "rooms r": { version: "2" } },
    upgradedAgain: {
      "rooms r": { version: "2" },
      "events new": { room: "r", version: "2" },
      ...children({ room: "r", version: "2" }),
    },
  };
}

function droppedCopy(): Kind {
  return {
    before: [rooms, versionedEvents],
    after: [rooms, plainEvents],
    migrations: [undo(copyVersion)],
    rows: { "rooms r": { version: "1" }, "events a": { room: "r", version: "1" } },
    upgraded: { "events a": { room: "r" } },
    newWrites: { "rooms r": { version: "2" }, "events b": { room: "r" } },
    reverted: {
      "rooms r": { version: "2" },
      "events a": { room: "r", version: "2" },
      "events b": { room: "r", version: "2" },
    },
    oldWrites: { "events c": { room: "r", version: "2" } },
    upgradedAgain: { "events c": { room: "r" } },
  };
}

/** Both parts read the old layout, so the lookup uses the field's old name. */
function lookupOfReshapedTable(): Kind {
  const renamed = table("rooms", s.object({ format: text }));
  const rename = convertRows({
    from: rooms,
    to: renamed,
    up: ({ version }) => ({ format: version }),
    down: ({ format }) => ({ version: format }),
  });
  return {
    before: [rooms, plainEvents],
    after: [renamed, versionedEvents],
    migrations: [[rename, copyVersion]],
    rows: { "rooms r": { version: "1" }, "events a": { room: "r" } },
    upgraded: { "rooms r": { format: "1" }, "events a": { room: "r", version: "1" } },
    newWrites: { "rooms q": { format: "2" }, "events b": { room: "q", version: "2" } },
    reverted: { "rooms q": { version: "2" }, "events b": { room: "q" } },
    oldWrites: { "events c": { room: "q" } },
    upgradedAgain: { "events c": { room: "q", version: "2" } },
  };
}

function orphans(): Kind {
  const existing = table("rooms", s.object({}));
  const remove = convertGroups({
    from: [plainEvents],
    to: [plainEvents],
    reads: [existing],
    up(group) {
      const row = group.row(plainEvents);
      if (row && group.lookup(existing, row.room)) group.put(plainEvents, group.id, row);
    },
    down: (group) => group.rows(plainEvents).forEach(({ key, document }) => group.put(plainEvents, key, document)),
  });
  return {
    before: [rooms, plainEvents],
    after: [rooms, plainEvents],
    migrations: [[remove]],
    needsApproval: true,
    rows: {
      "rooms r": { version: "1" },
      "events a": { room: "r" },
      "events b": { room: "q" },
      "events c": { room: "p" },
    },
    upgraded: { "events b": null, "events c": null },
    newWrites: { "events d": { room: "r" } },
    reverted: { "events d": { room: "r" } },
    oldWrites: { "rooms q": { version: "2" } },
    upgradedAgain: { "rooms q": { version: "2" }, "events b": { room: "q" } },
  };
}

/** The second migration reads the output of the first, so they need two releases. */
function dependentBackfill(): Kind {
  const before = table("receipts", s.object({ event: text }));
  const after = table("receipts", s.object({ event: text, version: text.nullable() }));
  const versions = table("events", s.object({ version: text.nullable() }));
  const copyAgain = convertGroups({
    from: [before],
    to: [after],
    reads: [versions],
    up(group) {
      const row = group.row(before);
      if (row) group.put(after, group.id, { ...row, version: group.lookup(versions, row.event)?.version ?? null });
    },
    down: (group) => group.rows(after).forEach(({ key, document }) => group.put(before, key, document)),
  });
  return {
    before: [rooms, plainEvents, before],
    after: [rooms, versionedEvents, after],
    migrations: [[copyVersion], [copyAgain]],
    rows: { "rooms r": { version: "1" }, "events a": { room: "r" }, "receipts x": { event: "a" } },
    upgraded: { "events a": { room: "r", version: "1" }, "receipts x": { event: "a", version: "1" } },
    newWrites: {},
    reverted: {},
    oldWrites: {},
    upgradedAgain: {},
  };
}

export const ROW_KINDS = {
  "shifted-enum": shiftEnum(),
  "redone-conversion": redoneConversion(),
  "renamed-table": renamedTable(),
  "polymorphic-reference": polymorphicReference(),
  "lookup-in-same-table": lookupInSameTable(),
  "popular-parent": popularParent(),
  "dropped-copy": droppedCopy(),
  "lookup-of-reshaped-table": lookupOfReshapedTable(),
  orphans: orphans(),
  "dependent-backfill": dependentBackfill(),
};
