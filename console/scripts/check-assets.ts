/** Fails if the committed assets differ from a fresh build, or exceed the size limit. */

import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { build } from "vite";

const COMMITTED = join(import.meta.dirname, "../../crates/edge/src/console/assets");
const COMPRESSED_BYTES_MAX = 400_000;

function readFiles(directory: string): Map<string, Buffer> {
  return new Map(readdirSync(directory).map((name) => [name, readFileSync(join(directory, name))]));
}

const outDir = mkdtempSync(join(tmpdir(), "seachange-console-"));
try {
  await build({ logLevel: "warn", build: { outDir } });
  const [built, committed] = [readFiles(outDir), readFiles(COMMITTED)];
  const isCurrent = (name: string): boolean => built.get(name)?.toString() === committed.get(name)?.toString();
  const stale = [...new Set([...built.keys(), ...committed.keys()])].filter((name) => !isCurrent(name));
  if (stale.length > 0) {
    throw new Error(
      `These assets do not match the sources: ${stale.join(", ")}. Run "npm run build", and commit them.`,
    );
  }
  const bytes = [...built.values()].reduce((total, content) => total + gzipSync(content).length, 0);
  if (bytes > COMPRESSED_BYTES_MAX) {
    throw new Error(`The compressed assets have ${bytes} bytes, which exceeds the limit of ${COMPRESSED_BYTES_MAX}.`);
  }
  console.log(`console: the assets match their sources, and have ${bytes} bytes when compressed`);
} finally {
  rmSync(outDir, { recursive: true });
}
