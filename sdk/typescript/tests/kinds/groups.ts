// Migrations that change tables, keys or the number of rows.
import {
  byField,
  byPrefix,
  convertCalls,
  convertGroups,
  convertTimers,
  s,
  shared,
  table,
  type Keys,
} from "seachange-sdk";

import type { Kind } from "./kind.js";

const text = s.string();
const integer = s.integer();

function derivedTable(): Kind {
  const events = table("events", s.object({ body: text, url: text.optional() }));
  const links = table("links", s.object({ url: text }));
  const derive = convertGroups({
    from: [events],
    to: [events, links],
    up(group) {
      for (const { key, document } of group.rows(events)) {
        group.put(events, key, document);
        if (document.url !== undefined) group.put(links, key, { url: document.url });
      }
    },
    down: (group) => group.rows(events).forEach(({ key, document }) => group.put(events, key, document)),
  });
  return {
    before: [events],
    after: [events, links],
    migrations: [[derive]],
    rows: { "events a": { body: "x", url: "u" }, "events b": { body: "y" } },
    upgraded: { "links a": { url: "u" } },
    newWrites: { "events c": { body: "z", url: "v" }, "links c": { url: "v" } },
    reverted: { "events c": { body: "z", url: "v" } },
    oldWrites: { "events a": null, "events b": { body: "y", url: "w" } },
    upgradedAgain: { "events a": null, "links a": null, "events b": { body: "y", url: "w" }, "links b": { url: "w" } },
  };
}

/** The new table's rows are created on first use, so `down` supplies a default. */
function columnsToTable(): Kind {
  const before = table("statuses", s.object({ body: text, likes: integer }));
  const after = table("statuses", s.object({ body: text }));
  const stats = table("stats", s.object({ likes: integer }));
  const split = convertGroups({
    from: [before],
    to: [after, stats],
    up(group) {
      for (const { key, document } of group.rows(before)) {
        group.put(after, key, document);
        if (document.likes > 0) group.put(stats, key, document);
      }
    },
    down(group) {
      const row = group.row(after);
      if (row) group.put(before, group.id, { ...row, likes: group.row(stats)?.likes ?? 0 });
    },
  });
  return {
    before: [before],
    after: [after, stats],
    migrations: [[split]],
    rows: { "statuses a": { body: "x", likes: 2 }, "statuses b": { body: "y", likes: 0 } },
    upgraded: { "statuses a": { body: "x" }, "stats a": { likes: 2 }, "statuses b": { body: "y" } },
    newWrites: { "statuses c": { body: "z" }, "stats b": { likes: 1 } },
    reverted: { "statuses c": { body: "z", likes: 0 }, "statuses b": { body: "y", likes: 1 } },
    oldWrites: { "statuses c": { body: "z", likes: 4 } },
    upgradedAgain: { "stats c": { likes: 4 } },
  };
}

function newKeyType(): Kind {
  const accounts = table("accounts", s.object({ name: text }));
  const statuses = table("statuses", s.object({ account: text }));
  const follows = table("follows", s.object({}));
  type Translate = (key: string) => string;
  const rekey = (source: typeof accounts | typeof follows, convert: (key: string, translate: Translate) => string) =>
    convertGroups({
      from: [source],
      to: [source],
      changesKeys: source === accounts || "computed",
      up(group) {
        const row = group.row<object>(source);
        if (row)
          group.put<object>(
            source,
            convert(group.id, (key) => group.newKey(accounts, key)),
            row,
          );
      },
      down(group) {
        const row = group.row<object>(source);
        if (row)
          group.put<object>(
            source,
            convert(group.id, (key) => group.oldKey(accounts, key)),
            row,
          );
      },
    });
  const references = convertGroups({
    from: [statuses],
    to: [statuses],
    up(group) {
      const row = group.row(statuses);
      if (row) group.put(statuses, group.id, { account: group.newKey(accounts, row.account) });
    },
    down(group) {
      const row = group.row(statuses);
      if (row) group.put(statuses, group.id, { account: group.oldKey(accounts, row.account) });
    },
  });
  const payloads = { from: text, to: text, up: toNewKey, down: toOldKey };
  function toNewKey(id: string, keys: Pick<Keys, "newKey">): string {
    return keys.newKey(accounts, id);
  }
  function toOldKey(id: string, keys: Pick<Keys, "oldKey">): string {
    return keys.oldKey(accounts, id);
  }
  const parts = [
    rekey(accounts, (key, translate) => translate(key)),
    references,
    rekey(follows, (key, translate) => key.split("/").map(translate).join("/")),
    convertTimers({ command: "remind", ...payloads }),
    convertCalls({ command: "notified", ...payloads }),
  ];
  return {
    before: [accounts, statuses, follows],
    after: [accounts, statuses, follows],
    migrations: [parts],
    ...KEY_ROWS,
  };
}

const KEY_ROWS = {
  generated: "accounts",
  rows: {
    "accounts 1": { name: "ada" },
    "accounts 2": { name: "bea" },
    "statuses a": { account: "1" },
    "follows 1/2": {},
  },
  upgraded: {
    ...{ "accounts 1": null, "accounts 2": null, "follows 1/2": null },
    "accounts <ada>": { name: "ada" },
    "accounts <bea>": { name: "bea" },
    "statuses a": { account: "<ada>" },
    "follows <ada>/<bea>": {},
  },
  newWrites: { "accounts new": { name: "cy" }, "statuses b": { account: "<bea>" }, "follows new/<ada>": {} },
  reverted: { "accounts new": { name: "cy" }, "statuses b": { account: "2" }, "follows new/1": {} },
  oldWrites: { "statuses c": { account: "new" }, "follows 1/2": null, "follows 2/1": {} },
  upgradedAgain: { "statuses c": { account: "new" }, "follows <ada>/<bea>": null, "follows <bea>/<ada>": {} },
};

function compositeKey(): Kind {
  const before = table("pins", s.object({ account: text, status: text, note: text }));
  const after = table("pins", s.object({ note: text }));
  const rekey = convertGroups({
    from: [byField(before, "account")],
    to: [byPrefix(after, "/")],
    up(group) {
      for (const { document } of group.rows(before)) group.put(after, `${group.id}/${document.status}`, document);
    },
    down(group) {
      for (const { key, document } of group.rows(after)) {
        group.put(before, key, { ...document, account: group.id, status: key.slice(group.id.length + 1) });
      }
    },
  });
  const pin = (status: string, note: string) => ({ account: "ada", status, note });
  return {
    before: [before],
    after: [after],
    migrations: [[rekey]],
    rows: { "pins 1": pin("a", "x"), "pins 2": pin("b", "y") },
    upgraded: { "pins 1": null, "pins 2": null, "pins ada/a": { note: "x" }, "pins ada/b": { note: "y" } },
    newWrites: { "pins ada/a": { note: "edited" }, "pins ada/c": { note: "z" } },
    reverted: { "pins 1": pin("a", "edited"), "pins ada/c": pin("c", "z") },
    oldWrites: { "pins 2": null, "pins 3": pin("d", "w") },
    upgradedAgain: { "pins ada/b": null, "pins ada/d": { note: "w" } },
  };
}

function settingsToField(): Kind {
  const before = table("users", s.object({ name: text }));
  const settings = table("settings", s.object({ user: text, name: text, value: text }));
  const after = table("users", s.object({ name: text, settings: s.record(text) }));
  const embed = convertGroups({
    from: [before, byField(settings, "user")],
    to: [after],
    up(group) {
      const user = group.row(before);
      const values = group.rows(settings).map(({ document }) => [document.name, document.value] as const);
      if (user) group.put(after, group.id, { ...user, settings: Object.fromEntries(values) });
    },
    down(group) {
      const user = group.row(after);
      if (!user) return;
      group.put(before, group.id, user);
      for (const [name, value] of Object.entries(user.settings)) {
        group.put(settings, `${group.id}/${name}`, { user: group.id, name, value });
      }
    },
  });
  const setting = (name: string, value: string) => ({ user: "1", name, value });
  return {
    before: [before, settings],
    after: [after],
    migrations: [[embed]],
    rows: { "users 1": { name: "ada" }, "settings 7": setting("theme", "dark"), "settings 8": setting("zone", "UTC") },
    upgraded: {
      "users 1": { name: "ada", settings: { theme: "dark", zone: "UTC" } },
      "settings 7": null,
      "settings 8": null,
    },
    newWrites: { "users 1": { name: "ada", settings: { theme: "light", zone: "UTC", font: "big" } } },
    reverted: { "settings 7": setting("theme", "light"), "settings 1/font": setting("font", "big") },
    oldWrites: { "settings 8": null },
    upgradedAgain: { "users 1": { name: "ada", settings: { theme: "light", font: "big" } } },
  };
}

function flagsToRoles(): Kind {
  const before = table("users", s.object({ admin: s.boolean() }));
  const after = table("users", s.object({ role: text }));
  const roles = table("roles", s.object({ manages: s.boolean() }));
  const normalize = convertGroups({
    from: [before],
    to: [after, shared(roles)],
    up(group) {
      group.put(roles, "admin", { manages: true });
      group.put(roles, "member", { manages: false });
      group.put(after, group.id, { role: group.row(before)?.admin ? "admin" : "member" });
    },
    down(group) {
      const user = group.row(after);
      if (user) group.put(before, group.id, { admin: group.lookup(roles, user.role)?.manages ?? false });
    },
  });
  return {
    before: [before],
    after: [after, roles],
    migrations: [[normalize]],
    rows: { "users a": { admin: true }, "users b": { admin: false } },
    upgraded: {
      "users a": { role: "admin" },
      "users b": { role: "member" },
      "roles admin": { manages: true },
      "roles member": { manages: false },
    },
    newWrites: { "roles owner": { manages: true }, "users b": { role: "owner" } },
    reverted: { "users b": { admin: true } },
    oldWrites: { "users a": { admin: false } },
    upgradedAgain: { "users a": { role: "member" } },
  };
}

/** Each layout has a field that the other lacks, and both versions move a post to another thread. */
function regroupedChildren(): Kind {
  const before = table("posts", s.object({ thread: text, draft: text }));
  const after = table("posts", s.object({ thread: text, mood: text }));
  const convert = convertGroups({
    from: [byField(before, "thread")],
    to: [byField(after, "thread")],
    up: (group) => group.rows(before).forEach(({ key, document }) => group.put(after, key, { ...document, mood: "" })),
    down: (group) =>
      group.rows(after).forEach(({ key, document }) => group.put(before, key, { ...document, draft: "" })),
  });
  return {
    before: [before],
    after: [after],
    migrations: [[convert]],
    rows: { "posts a": { thread: "1", draft: "x" }, "posts b": { thread: "2", draft: "y" } },
    upgraded: { "posts a": { thread: "1", mood: "" }, "posts b": { thread: "2", mood: "" } },
    newWrites: { "posts a": { thread: "2", mood: "glad" } },
    reverted: { "posts a": { thread: "2", draft: "x" } },
    oldWrites: { "posts a": { thread: "3", draft: "x" } },
    upgradedAgain: { "posts a": { thread: "3", mood: "glad" } },
  };
}

export const GROUP_KINDS = {
  "derived-table": derivedTable(),
  "columns-to-table": columnsToTable(),
  "new-key-type": newKeyType(),
  "composite-key": compositeKey(),
  "settings-to-field": settingsToField(),
  "flags-to-roles": flagsToRoles(),
  "regrouped-children": regroupedChildren(),
};
