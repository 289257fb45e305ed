/** Manifests and the versions that they describe. */

import { isJsonObject } from "../../api/json";
import type { Schemas } from "../../api/types";

export type Application = Schemas["ApplicationInfo"];
export type Manifest = Schemas["Manifest"];
export type Version = Schemas["VersionInfo"];
export type Migration = Schemas["MigrationDeclaration"];
export type Command = Schemas["CommandSpec"];

/** The path of the installation page. An application's name starts with a letter, so it cannot collide with one. */
export const INSTALL_PATH = "/applications/_install";

export function pathOf(application: string, view = ""): string {
  return `/applications/${encodeURIComponent(application)}${view}`;
}

export function activeVersion(application: Application): Version | undefined {
  return application.versions.find(({ manifest }) => manifest.version === application.in_force);
}

/** Returns the version that represents an application: the active one, or else the newest. */
export function currentVersion(application: Application): Version | undefined {
  return activeVersion(application) ?? application.versions.at(-1);
}

export function describe({ application, about }: Manifest): string | undefined {
  // The built-in application's stored description is frozen, because clusters recognize the application by it.
  const isBuiltIn = application === "documents" && about?.startsWith("Collections of JSON documents");
  return isBuiltIn ? "Collections of JSON documents that need no application code" : about;
}

/** Returns a version's manifest as it was planned. The API reports several of its parts separately. */
export function plannedManifest(version: Version, internal: Schemas["InternalCommands"]): Manifest {
  const { manifest, moves, config } = version;
  const internalNames = internal.versions[manifest.version] ?? [];
  const indexes = new Map(Object.entries(version.indexes ?? {}));
  const migrations = internal.migrations?.[manifest.version];
  // The cluster derives the shapes and moves of a history.
  const derived = migrations ? { shape: undefined } : {};
  return {
    ...manifest,
    commands: manifest.commands?.map((command) =>
      internalNames.includes(command.name) ? { ...command, internal: true } : command,
    ),
    tables: manifest.tables?.map((table) => ({ ...table, ...derived, indexes: indexes.get(table.name) })),
    moves: migrations ? undefined : moves,
    migrations,
    baseline: internal.baselines?.[manifest.version],
    config,
    endpoints: internal.endpoints?.[manifest.version],
  };
}

/** Returns the payload version that the code receives if a client sends `version`, or `undefined` if it is rejected. */
export function upcastTarget(command: Command, version: number): number | undefined {
  if ((command.versions ?? [1]).includes(version)) {
    return version;
  }
  const upcast = command.upcasts?.find(({ from, to }) => from === version && to > from);
  return upcast && upcastTarget(command, upcast.to);
}

/** Returns the payload versions that clients can send, in ascending order. */
export function acceptedVersions(command: Command): number[] {
  const versions = new Set([...(command.versions ?? [1]), ...(command.upcasts ?? []).map(({ from }) => from)]);
  return [...versions].filter((version) => upcastTarget(command, version) !== undefined).sort((a, b) => a - b);
}

/** Returns a copy of a JSON value in which the keys of all objects are sorted. */
export function sortKeys(value: unknown): unknown {
  if (Array.isArray(value)) {
    return value.map(sortKeys);
  }
  if (!isJsonObject(value)) {
    return value;
  }
  const keys = Object.keys(value).sort();
  return Object.fromEntries(keys.map((key) => [key, sortKeys(value[key])]));
}

function unlessEmpty<T>(items: T[] | undefined): T[] | undefined {
  return items?.length ? items : undefined;
}

function fields(pointers: string[]): string[] {
  return pointers.map((pointer) => pointer.replace(/^\/(?!\/)/, ""));
}

function mapValues<T, U>(
  object: Record<string, T> | undefined,
  convert: (value: T) => U,
): Record<string, U> | undefined {
  const entries = unlessEmpty(Object.entries(object ?? {}));
  return entries && Object.fromEntries(entries.map(([key, value]) => [key, convert(value)]));
}

function normalizeMigration({ name, rows, renames, timers, calls, groups }: Migration): Migration {
  const sorted = (names?: string[]): string[] | undefined => unlessEmpty([...(names ?? [])].sort());
  const groupings = (tables: Record<string, string>): Record<string, string> =>
    mapValues(tables, (grouping) => grouping.replace(/^field:\//, "field:")) ?? {};
  const parts = {
    rows: sorted(rows),
    renames: mapValues(renames, (to) => to),
    timers: sorted(timers),
    calls: sorted(calls),
    groups: unlessEmpty(groups)?.map(({ from, to, reads, changes_keys, computes_keys, aggregates }) => ({
      from: groupings(from),
      to: groupings(to),
      reads: mapValues(reads, fields),
      changes_keys: changes_keys || undefined,
      computes_keys: computes_keys || undefined,
      aggregates: mapValues(aggregates, ({ by = [], field, ...rest }) => ({
        ...rest,
        by: unlessEmpty(fields(by)),
        field: fields(field ? [field] : [])[0],
      })),
    })),
  };
  return { name, ...(sortKeys(parts) as typeof parts) };
}

/** Returns a manifest in one canonical form, so that a package and a stored version differ only where they mean to. */
export function normalize(manifest: Manifest): Manifest {
  const casts = (all?: Schemas["UpcastSpec"][]): Schemas["UpcastSpec"][] | undefined =>
    unlessEmpty(all)?.map(({ from, to, program }) => ({ from, to, program }));
  return {
    application: manifest.application,
    version: manifest.version,
    about: manifest.about || undefined,
    config:
      Object.keys(manifest.config ?? {}).length > 0 ? (sortKeys(manifest.config) as Manifest["config"]) : undefined,
    endpoints: unlessEmpty([...(manifest.endpoints ?? [])].sort()),
    commands: unlessEmpty(manifest.commands)?.map((command) => ({
      name: command.name,
      versions: command.versions ?? [1],
      internal: command.internal || undefined,
      upcasts: casts(command.upcasts),
      schemas: unlessEmpty(command.schemas)?.map(({ version = 1, schema }) => ({ version, schema: sortKeys(schema) })),
    })),
    queries: unlessEmpty(manifest.queries),
    tables: unlessEmpty(manifest.tables)?.map((table) => ({
      name: table.name,
      shape: table.shape ?? 1,
      converts: unlessEmpty(table.converts),
      indexes: unlessEmpty(table.indexes)?.map((index) => ({
        name: index.name,
        fields: fields(index.fields),
        unique: index.unique || undefined,
      })),
    })),
    streams: unlessEmpty(manifest.streams)?.map((stream) => ({
      name: stream.name,
      event_version: stream.event_version ?? 1,
      downcasts: casts(stream.downcasts),
    })),
    moves: unlessEmpty(manifest.moves)?.map(({ from, to, since, fields: moved, ...programs }) => ({
      from,
      to,
      since: since ?? manifest.version,
      fields: unlessEmpty(fields(moved ?? [])),
      ...(sortKeys(programs) as typeof programs),
    })),
    baseline: manifest.baseline ? (sortKeys(manifest.baseline) as Manifest["baseline"]) : undefined,
    migrations: unlessEmpty(manifest.migrations ?? [])?.map(normalizeMigration),
    expected_differences: unlessEmpty(manifest.expected_differences)?.map(({ at, when }) => ({
      at,
      when: when || undefined,
    })),
  };
}

/** Returns whether a manifest has jq programs, which the built-in `transform` application runs. */
export function hasPrograms({ commands = [], streams = [], moves = [], expected_differences = [] }: Manifest): boolean {
  return (
    commands.some(({ upcasts }) => upcasts?.length) ||
    streams.some(({ downcasts }) => downcasts?.length) ||
    expected_differences.some(({ when }) => when) ||
    moves.some((move) => (move.key ?? move.document ?? move.back_key ?? move.back) != null)
  );
}
