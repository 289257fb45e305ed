// An application on a cluster, whose versions are those of one kind of migration.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";

import { until } from "../../../../testing/harness/typescript/polling.js";
import { parseJson, stringifyJson } from "../../src/build/json.js";
import { generateFiles } from "../../src/build/manifest.js";
import type { Built } from "../../src/build/snapshot.js";
import type { Json, Table } from "../../src/index.js";
import type { Cluster } from "../cluster.js";
import { KINDS, migrationName } from "./app.js";
import type { Kind, Rows } from "./kind.js";

interface Change {
  id: number;
  application: string;
  stage: string;
  blockers: object[];
}

export class Deployment {
  readonly name: string;
  readonly kind: Kind;
  readonly #kindName: string;
  readonly #cluster: Cluster;
  readonly #built: Built;
  /** The generated keys, by their placeholders. */
  readonly #keys = new Map<string, string>();

  constructor(cluster: Cluster, built: Built, kind: string, name = kind) {
    this.name = name;
    this.kind = KINDS[kind] ?? assert.fail(kind);
    this.#kindName = kind;
    this.#cluster = cluster;
    this.#built = built;
  }

  /** Runs a command that must succeed, without blocking the other deployments. */
  async run(...parameters: string[]): Promise<string> {
    const options = { env: this.#cluster.environment, timeout: 240_000 };
    return (await promisify(execFile)(this.#cluster.binary, parameters, options)).stdout;
  }

  /** Writes the package of a version that has the kind's first `count` migrations, and returns its directory. */
  package(version: number, tables: Table<unknown>[], count: number): string {
    const { description, module } = this.#built;
    const names = Array.from({ length: count }, (_, position) => migrationName(this.#kindName, position));
    const inbox = description.tables[0] ?? assert.fail();
    const declared = tables.map(({ name, schema, options: { indexes = {} } }) => {
      return { ...inbox, name, schema: schema.toJSON(), indexes };
    });
    const files = generateFiles({
      ...description,
      name: this.name,
      version,
      config: [{ name: "version", value: version }],
      tables: [inbox, ...declared],
      migrations: description.migrations?.filter((entry) => "name" in entry && names.includes(entry.name)) ?? [],
    });
    const directory = join(this.#cluster.directory, `${this.name}-${version}`);
    for (const [name, contents] of [...files, [`${this.name}.wasm`, module] as const]) {
      mkdirSync(dirname(join(directory, name)), { recursive: true });
      writeFileSync(join(directory, name), contents);
    }
    return directory;
  }

  async install(): Promise<void> {
    await this.run("app", "install", this.package(1, this.kind.before, 0));
    await this.write(this.kind.rows);
  }

  /** Upgrades to the version with all of the kind's migrations. */
  async upgrade(needsApproval = this.kind.needsApproval): Promise<void> {
    const upgraded = this.run(
      "app",
      "upgrade",
      this.name,
      this.package(2, this.kind.after, this.kind.migrations.length),
    );
    await Promise.all([upgraded, needsApproval && Promise.race([this.#approve(), upgraded])]);
    if (this.kind.generated === undefined) return;
    for (const [key, document] of await this.#scan(this.kind.generated)) {
      const placeholder = `<${(document as { name: string }).name}>`;
      if (!this.#keys.has(placeholder)) this.#keys.set(placeholder, key);
    }
  }

  async #latestChange(): Promise<Change | undefined> {
    const { changes } = JSON.parse(await this.#cluster.request("/v1/changes")) as { changes: Change[] };
    return changes.findLast(({ application }) => application === this.name);
  }

  async #approve(): Promise<void> {
    await until(`${this.name} to wait for approval`, async () => {
      const change = await this.#latestChange();
      assert.notEqual(change?.stage, "switched", "the upgrade did not wait for approval");
      return /approv/.test(JSON.stringify(change?.blockers));
    });
    await this.run("change", "approve", this.name);
  }

  async revertWarnings(): Promise<string> {
    const preview = await this.#cluster.request(`/v1/changes/${(await this.#latestChange())?.id}/revert/dry-run`, "");
    return (JSON.parse(preview) as { warnings: string[] }).warnings.join("\n");
  }

  async send(command: string, payload: Json): Promise<void> {
    const outcome = await this.#cluster.request(`/v1/apps/${this.name}/commands/${command}`, stringifyJson(payload));
    assert.equal(JSON.parse(outcome).outcome, "applied", outcome);
  }

  write(rows: Rows): Promise<void> {
    return this.send("write", this.resolve(rows));
  }

  /** Replaces the placeholders of generated keys. */
  resolve<T extends Json>(value: T): T {
    return parseJson(stringifyJson(value).replace(/<\w+>/g, (name) => this.#keys.get(name) ?? name)) as T;
  }

  /** Compares the tables with the result of applying each list of changes in turn. */
  async expect(tables: Table<unknown>[], point: string, ...changes: Rows[]): Promise<void> {
    const expected = Object.entries(this.resolve(Object.assign({}, ...changes) as Rows));
    const actual: Rows = {};
    for (const { name } of tables) {
      for (const [key, document] of await this.#scan(name)) actual[`${name} ${key}`] = document;
    }
    const rows = Object.fromEntries(expected.filter(([, document]) => document !== null));
    assert.deepEqual({ [point]: actual }, { [point]: rows });
  }

  /** Waits for a row of the table `inbox`, and returns its document. */
  async received(key: string): Promise<Json | undefined> {
    const find = async () => new Map(await this.#scan("inbox")).get(key);
    await until(`the delivery ${key}`, async () => (await find()) !== undefined);
    return find();
  }

  async #scan(table: string): Promise<[string, Json][]> {
    const rows: [string, Json][] = [];
    for (let query = ""; ;) {
      const response = await this.#cluster.request(`/v1/apps/${this.name}/tables/${table}/rows?limit=1000${query}`);
      const page = parseJson(response) as { rows?: { key: string; document: Json }[]; next?: string | null };
      for (const { key, document } of page.rows ?? assert.fail(response)) rows.push([key, document]);
      if (!page.next) return rows;
      query = `&cursor=${encodeURIComponent(page.next)}`;
    }
  }
}
