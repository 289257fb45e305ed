/** Reads a package in the same way as `Package::read` in the CLI. The node validates the manifest's fields. */

import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex } from "@noble/hashes/utils.js";
import { messageOf } from "../../../api/error";
import { isJsonObject, parseExact } from "../../../api/json";
import { formatBytes } from "../../../format";
import type { Manifest } from "../manifest";
import { MANIFEST, resolvePath, type Source } from "./source";
import { lineOf, parseToml } from "./toml";

const MODULE_BYTES_MAX = 8 << 20;
const SCHEMA_BYTES_MAX = 64 << 10;
/** Far more than the node accepts, to allow for comments. */
const MANIFEST_BYTES_MAX = 4 << 20;
const WASM_MAGIC = [0, 0x61, 0x73, 0x6d];

type Bytes = Uint8Array<ArrayBuffer>;

export interface Package {
  /** The manifest, with its schema files inlined. Only `application` and `version` are known to be valid. */
  manifest: Manifest;
  /** The text of the manifest, for the line numbers of errors. */
  text: string;
  /** The module, unless the code is linked into the server binary. */
  module?: { bytes: Bytes; digest: string };
}

class PackageReader {
  private readonly paths = new Map<File, string>();

  constructor(
    private readonly source: Source,
    private readonly directory: string,
  ) {}

  /** Returns a file's content. It rejects a file that is too large without reading it. */
  async read(
    kind: string,
    name: string,
    bytesMax: number,
    remedies: { missing: string; large: string },
  ): Promise<Bytes> {
    const path = resolvePath(this.directory, name);
    const file = await this.source.find(path);
    if (!file) {
      throw new Error(`The ${kind} \`${name}\` is not among the chosen files. ${remedies.missing}`);
    }
    if ((this.paths.get(file) ?? path) !== path) {
      throw new Error(`The manifest names several files called \`${file.name}\`. Choose the package’s directory.`);
    }
    this.paths.set(file, path);
    if (file.size > bytesMax) {
      const sizes = `${formatBytes(file.size)}, which exceeds the limit of ${formatBytes(bytesMax)}`;
      throw new Error(`The ${kind} \`${name}\` has ${sizes}. ${remedies.large}`);
    }
    try {
      return new Uint8Array(await file.arrayBuffer());
    } catch (error) {
      throw new Error(`The ${kind} \`${name}\` cannot be read, or has changed. Choose the package again.`, {
        cause: error,
      });
    }
  }
}

function decode(bytes: Bytes, name: string, keepsByteOrderMark: boolean): string {
  const invalid = new Error(`\`${name}\` is in another encoding, such as UTF-16. Save it as UTF-8.`);
  // UTF-16 without a byte order mark can be valid UTF-8.
  if (bytes.subarray(0, 2).includes(0)) {
    throw invalid;
  }
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: keepsByteOrderMark }).decode(bytes);
  } catch {
    throw invalid;
  }
}

/** Prefixes a message with the manifest's line, if `pointer` is a JSON pointer to a declaration within a plan. */
export function withLine(text: string, pointer: unknown, message: string): string {
  const [, field, ...keys] = typeof pointer === "string" ? pointer.split("/") : [];
  const path = keys.map((key) => key.replaceAll("~1", "/").replaceAll("~0", "~"));
  const line = field === "manifest" ? (lineOf(text, path) ?? 1) : undefined;
  return line === undefined ? message : `\`${MANIFEST}\`, line ${line}: ${message}`;
}

async function readManifest(reader: PackageReader): Promise<string> {
  const remedy = "Choose the directory that contains the manifest and the module.";
  const bytes = await reader.read("manifest", MANIFEST, MANIFEST_BYTES_MAX, { missing: remedy, large: remedy });
  return decode(bytes, MANIFEST, false);
}

function parseManifest(text: string): Record<string, unknown> {
  let manifest: Record<string, unknown>;
  try {
    manifest = parseToml(text);
  } catch (error) {
    throw new Error(`\`${MANIFEST}\` is invalid. ${messageOf(error)}`, { cause: error });
  }
  if (typeof manifest.application !== "string" || !/^[a-z][a-z0-9_-]{0,63}$/.test(manifest.application)) {
    const message =
      "The manifest must set `application` to a name of up to 64 lowercase letters, digits, hyphens and " +
      "underscores that starts with a letter.";
    throw new Error(withLine(text, "/manifest/application", message));
  }
  if (!Number.isInteger(manifest.version)) {
    throw new Error(withLine(text, "/manifest/version", "The manifest must set `version` to a number, starting at 1."));
  }
  return manifest;
}

function objectsIn(value: unknown): Record<string, unknown>[] {
  return Array.isArray(value) ? value.filter(isJsonObject) : [];
}

async function inlineSchema(reader: PackageReader, entry: Record<string, unknown>): Promise<void> {
  const { file } = entry;
  if (typeof file !== "string") {
    return;
  }
  if (entry.schema != null) {
    throw new Error("A schema has both `file` and `schema`. Remove one of them.");
  }
  entry.schema = await readSchema(reader, file);
  delete entry.file;
}

async function readSchema(reader: PackageReader, file: string): Promise<unknown> {
  const bytes = await reader.read("schema", file, SCHEMA_BYTES_MAX, {
    missing: "Add it with “Choose files”, or choose a directory that contains it.",
    large: "Shorten it.",
  });
  const text = decode(bytes, file, true);
  try {
    return parseExact(text);
  } catch (error) {
    const reason = text.startsWith("\ufeff") ? "It starts with a byte order mark." : messageOf(error);
    throw new Error(`The schema \`${file}\` is not valid JSON. ${reason}`, { cause: error });
  }
}

async function readModule(reader: PackageReader, name: unknown): Promise<Package["module"]> {
  if (typeof name !== "string") {
    throw new Error(
      `\`${MANIFEST}\` does not specify a module. Add a line such as \`module = "NAME.wasm"\`, with a path relative ` +
        "to the manifest.",
    );
  }
  const bytes = await reader.read("module", name, MODULE_BYTES_MAX, {
    missing: "Build it first. If it is in another directory, add it with “Choose files”.",
    large: "Build it with `--release` and strip its debug information.",
  });
  if (!WASM_MAGIC.every((byte, position) => bytes[position] === byte)) {
    throw new Error(`\`${name}\` is not a WebAssembly module. Build the application for wasm32-unknown-unknown.`);
  }
  // `crypto.subtle` is unavailable on plain HTTP.
  return { bytes, digest: bytesToHex(sha256(bytes)) };
}

/** Reads the package in one of the source's directories. A native package has no module. */
export async function readPackage(source: Source, directory: string, isNative: boolean): Promise<Package> {
  const reader = new PackageReader(source, directory);
  const text = await readManifest(reader);
  const manifest = parseManifest(text);
  const failAt =
    (pointer: string) =>
    (error: unknown): never => {
      throw new Error(withLine(text, pointer, messageOf(error)), { cause: error });
    };
  for (const [outer, { schemas }] of objectsIn(manifest.commands).entries()) {
    for (const [inner, entry] of objectsIn(schemas).entries()) {
      await inlineSchema(reader, entry).catch(failAt(`/manifest/commands/${outer}/schemas/${inner}/file`));
    }
  }
  for (const [position, table] of objectsIn(manifest.tables).entries()) {
    if (typeof table.schema === "string") {
      table.schema = await readSchema(reader, table.schema).catch(failAt(`/manifest/tables/${position}/schema`));
    }
  }
  const module = isNative ? undefined : await readModule(reader, manifest.module).catch(failAt("/manifest/module"));
  return { manifest: manifest as Manifest, text, module };
}
