// Migrations that look up aggregates.
import { aggregate, convertGroups, convertRows, s, shared, table, type Group, type Table } from "seachange-sdk";

import { many, type Kind } from "./kind.js";

const text = s.string();
const integer = s.integer();

/** Returns a function that copies a group's rows, and drops the fields that `to` lacks. */
function copy<T>(from: Table<T>, to: Table<Partial<NoInfer<T>>> = from): (group: Group) => void {
  return (group) => group.rows(from).forEach(({ key, document }) => group.put(to, key, document));
}

const accounts = table("accounts", s.object({ name: text }));
const counted = table("accounts", s.object({ name: text, statuses: integer }));
const statuses = table("statuses", s.object({ account: text }));

const addCounter = convertGroups({
  from: [accounts],
  to: [counted],
  aggregates: { statusCount: aggregate.count(statuses, { by: ["account"] }) },
  up(group, { statusCount }) {
    const account = group.row(accounts);
    if (account) group.put(counted, group.id, { ...account, statuses: statusCount(group.id) });
  },
  down: copy(counted, accounts),
});

function counterCache(): Kind {
  return {
    before: [accounts, statuses],
    after: [counted, statuses],
    migrations: [[addCounter]],
    rows: {
      "accounts a": { name: "ada" },
      "accounts b": { name: "bea" },
      ...many("statuses ", 1500, { account: "a" }),
    },
    upgraded: { "accounts a": { name: "ada", statuses: 1500 }, "accounts b": { name: "bea", statuses: 0 } },
    newWrites: { "statuses new": { account: "a" }, "accounts a": { name: "ada", statuses: 1501 } },
    reverted: { "statuses new": { account: "a" } },
    oldWrites: { "statuses 0": null, "statuses 1": { account: "b" } },
    upgradedAgain: {
      "statuses 0": null,
      "statuses 1": { account: "b" },
      "accounts a": { name: "ada", statuses: 1499 },
      "accounts b": { name: "bea", statuses: 1 },
    },
  };
}

function counterOfChangedChildren(): Kind {
  const before = table("statuses", s.object({ account: text, draft: text }));
  const after = table("statuses", s.object({ author: text, mood: text }));
  const reshape = convertRows({
    from: before,
    to: after,
    up: ({ account }) => ({ author: account, mood: "" }),
    down: ({ author }) => ({ account: author, draft: "" }),
  });
  const counts = (a: number, b: number) => ({
    "accounts a": { name: "ada", statuses: a },
    "accounts b": { name: "bea", statuses: b },
  });
  return {
    before: [accounts, before],
    after: [counted, after],
    migrations: [[reshape, addCounter]],
    rows: { "accounts a": { name: "ada" }, "accounts b": { name: "bea" }, "statuses 1": { account: "a", draft: "x" } },
    upgraded: { ...counts(1, 0), "statuses 1": { author: "a", mood: "" } },
    newWrites: { ...counts(0, 1), "statuses 1": { author: "b", mood: "glad" } },
    reverted: { "statuses 1": { account: "b", draft: "x" } },
    oldWrites: { "statuses 1": { account: "a", draft: "x" } },
    upgradedAgain: { ...counts(1, 0), "statuses 1": { author: "a", mood: "glad" } },
  };
}

function exactSum(): Kind {
  const payments = table("payments", s.object({ account: text, cents: s.int64() }));
  const after = table("accounts", s.object({ name: text, total: s.bigint(), least: s.int64().nullable() }));
  const addTotals = convertGroups({
    from: [accounts],
    to: [after],
    aggregates: {
      total: aggregate.sum(payments, { field: "cents", by: ["account"], as: s.bigint() }),
      least: aggregate.min(payments, { field: "cents", by: ["account"], as: s.int64() }),
    },
    up(group, { total, least }) {
      const account = group.row(accounts);
      if (account) group.put(after, group.id, { ...account, total: total(group.id), least: least(group.id) });
    },
    down: copy(after, accounts),
  });
  const large = 2n ** 62n + 1n;
  return {
    before: [accounts, payments],
    after: [after, payments],
    migrations: [[addTotals]],
    rows: { "accounts a": { name: "ada" }, ...many("payments ", 5, { account: "a", cents: large }) },
    upgraded: { "accounts a": { name: "ada", total: 5n * large, least: large } },
    newWrites: { "accounts b": { name: "bea", total: 0, least: null } },
    reverted: { "accounts b": { name: "bea" } },
    oldWrites: { "payments 0": { account: "a", cents: -1 } },
    upgradedAgain: {
      "payments 0": { account: "a", cents: -1 },
      "accounts a": { name: "ada", total: 4n * large - 1n, least: -1 },
    },
  };
}

/** Two fields identify the duplicates, and the earliest of them stays. */
function deduplication(): Kind {
  const Follow = s.object({ from: text, to: text, at: integer });
  const before = table("follows", Follow);
  const after = table("follows", Follow, { indexes: { pair: { fields: ["from", "to"], unique: true } } });
  const deduplicate = convertGroups({
    from: [before],
    to: [after],
    aggregates: { earliest: aggregate.first(before, { by: ["from", "to"], orderBy: "at" }) },
    up(group, { earliest }) {
      const row = group.row(before);
      if (row && earliest(row.from, row.to) === group.id) group.put(after, group.id, row);
    },
    down: copy(after, before),
  });
  const follow = (to: string, at: number) => ({ from: "ada", to, at });
  return {
    before: [before],
    after: [after],
    migrations: [[deduplicate]],
    needsApproval: true,
    rows: { "follows 1": follow("bea", 30), "follows 2": follow("bea", 4), "follows 3": follow("cy", 5) },
    upgraded: { "follows 1": null },
    newWrites: { "follows 4": follow("dan", 40) },
    reverted: { "follows 4": follow("dan", 40) },
    oldWrites: { "follows 2": null, "follows 5": follow("cy", 50) },
    upgradedAgain: { "follows 2": null, "follows 1": follow("bea", 30) },
  };
}

function mergedAccounts(): Kind {
  const aggregates = { firstNamed: aggregate.first(accounts, { by: ["name"] }) };
  const merge = convertGroups({
    from: [accounts],
    to: [accounts],
    aggregates,
    up(group, { firstNamed }) {
      const account = group.row(accounts);
      if (account && firstNamed(account.name) === group.id) group.put(accounts, group.id, account);
    },
    down: copy(accounts),
  });
  const repoint = convertGroups({
    from: [statuses],
    to: [statuses],
    reads: [accounts],
    aggregates,
    up(group, { firstNamed }) {
      for (const { key, document } of group.rows(statuses)) {
        const account = group.lookup(accounts, document.account);
        group.put(statuses, key, { account: (account && firstNamed(account.name)) ?? document.account });
      }
    },
    down: copy(statuses),
  });
  return {
    before: [accounts, statuses],
    after: [accounts, statuses],
    migrations: [[merge, repoint]],
    needsApproval: true,
    rows: {
      ...{ "accounts 1": { name: "ada" }, "accounts 2": { name: "ada" }, "accounts 3": { name: "bea" } },
      ...{ "statuses a": { account: "1" }, "statuses b": { account: "2" }, "statuses c": { account: "3" } },
    },
    upgraded: { "accounts 2": null, "statuses b": { account: "1" } },
    newWrites: { "statuses d": { account: "1" } },
    reverted: { "statuses d": { account: "1" } },
    oldWrites: { "accounts 4": { name: "bea" }, "statuses e": { account: "4" } },
    upgradedAgain: { "statuses e": { account: "3" } },
  };
}

/** Only one group looks up the maximum, so a change of it converts only that group again. */
function wholeTableMaximum(): Kind {
  const events = table("events", s.object({ position: integer }));
  const positions = table("positions", s.object({ last: integer }));
  const addPosition = convertGroups({
    from: [events],
    to: [events, shared(positions)],
    aggregates: { first: aggregate.first(events), last: aggregate.max(events, { field: "position", as: integer }) },
    up(group, { first, last }) {
      copy(events)(group);
      if (first() === group.id) group.put(positions, "events", { last: last() ?? 0 });
    },
    down: copy(events),
  });
  return {
    before: [events],
    after: [events, positions],
    migrations: [[addPosition]],
    rows: { ...many("events e", 1100, { position: 9 }), "events f": { position: 10 } },
    upgraded: { "positions events": { last: 10 } },
    newWrites: { "events g": { position: 11 }, "positions events": { last: 11 } },
    reverted: { "events g": { position: 11 } },
    oldWrites: { "events a": { position: 12 } },
    upgradedAgain: { "events a": { position: 12 }, "positions events": { last: 12 } },
  };
}

export const AGGREGATE_KINDS = {
  "counter-cache": counterCache(),
  "counter-of-changed-children": counterOfChangedChildren(),
  "exact-sum": exactSum(),
  deduplication: deduplication(),
  "merged-accounts": mergedAccounts(),
  "whole-table-maximum": wholeTableMaximum(),
};
