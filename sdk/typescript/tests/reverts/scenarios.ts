// The applications, their lossy upgrades and their commands.
import { copyFileSync } from "node:fs";
import { join } from "node:path";

import { ROOT } from "../cluster.js";
import type { Packages } from "./packages.js";

export interface Workload {
  application: string;
  /** Returns the payload of `import` that creates these rows. */
  rows(ids: string[]): unknown;
  /** The number of consecutive rows that `write` changes. */
  rowsPerWrite: number;
  write(row: number): object;
}

export interface Installation {
  language: "rust" | "typescript";
  workload: Workload;
  first(packages: Packages): string;
}

export interface Scenario extends Installation {
  change: "shape" | "move" | "jq-move";
  /** Returns the lossy version. Without remainders, a move by `fields` must name every field, and so is exact. */
  second(packages: Packages, hasRemainders: boolean): string;
}

export function key(row: number): string {
  return String(row).padStart(10, "0");
}

export const LEDGER: Workload = {
  application: "ledger",
  rows: (ids) => ids,
  rowsPerWrite: 2,
  write: (row) => ({ command: "transfer", payload: { from: key(row), to: key(row + 1), amount: 1 } }),
};

const RESOURCES: Workload = {
  application: "resources",
  rows: (ids) => ids.map((id) => ({ id, kind: "server", properties: { size: "small", zone: "east" } })),
  rowsPerWrite: 1,
  write: (row) => ({ command: "set", payload: { id: key(row), name: "size", value: "large" } }),
};

const IMPORT = '[[commands]]\nname = "import"\n';

function example(name: string): string {
  return join(ROOT, "apps", name);
}

function move(fields: Record<string, string | string[]>): string {
  const lines = Object.entries(fields).map(([name, value]) => `${name} = ${JSON.stringify(value)}\n`);
  return `[[moves]]\n${lines.join("")}`;
}

/** apps/ledger-1 cannot write a field that apps/ledger-2 drops, so the TypeScript module takes its place. */
function ledgerWithNotes(packages: Packages): string {
  const copy = packages.extended(example("ledger-1"), IMPORT);
  copyFileSync(join(packages.typescript("first"), "ledger.wasm"), join(copy, "ledger.wasm"));
  return copy;
}

/** apps/resources-2 sets `changed_ms` on every write, and `kept` does not copy that field back. */
function splitResources(packages: Packages, kept: Record<string, string | string[]>): string {
  const properties = move({ from: "resources", to: "properties", fields: ["properties"] });
  const moves = properties + move({ from: "resources", to: "resources", ...kept });
  return packages.extended(example("resources-2"), moves);
}

function wallets(packages: Packages, moved: Record<string, string | string[]>): string {
  const moves = move({ from: "accounts", to: "wallets", ...moved });
  return packages.extended(packages.typescript("moved"), moves);
}

const rust = { language: "rust", workload: RESOURCES, first: () => example("resources-1") } as const;
const typescript = {
  language: "typescript",
  workload: LEDGER,
  first: (packages: Packages) => packages.typescript("first"),
} as const;

export const INSTALLATIONS: Installation[] = [rust, typescript];

export const SCENARIOS: Scenario[] = [
  {
    ...rust,
    change: "shape",
    workload: LEDGER,
    first: ledgerWithNotes,
    second: (packages) => packages.extended(example("ledger-2"), IMPORT),
  },
  { ...typescript, change: "shape", second: (packages) => packages.typescript("reshaped") },
  {
    ...rust,
    change: "move",
    second: (packages, hasRemainders) =>
      splitResources(packages, { fields: ["kind", "revision", ...(hasRemainders ? [] : ["changed_ms"])] }),
  },
  {
    ...typescript,
    change: "move",
    second: (packages, hasRemainders) =>
      wallets(packages, { fields: ["owner", "balance", "note", ...(hasRemainders ? [] : ["changedMs"])] }),
  },
  {
    ...rust,
    change: "jq-move",
    second: (packages) =>
      splitResources(packages, {
        document: ".document | del(.properties)",
        back: ".target + (.document | del(.changed_ms))",
      }),
  },
  {
    ...typescript,
    change: "jq-move",
    second: (packages) => wallets(packages, { document: ".document", back: ".document | del(.changedMs)" }),
  },
];
