// Builds the application in the current directory. Usage: tsx main.ts [ENTRY_FILE [OUTPUT_DIRECTORY]]
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import { BuildError } from "./error.js";
import { describeFuel } from "./fuel.js";
import { checkFilesListed } from "./history.js";
import { GENERATED, generateFiles } from "./manifest.js";
import { buildModule, DEFAULT_ENTRY } from "./snapshot.js";

function build(entry = DEFAULT_ENTRY, directory = "."): void {
  const manifest = join(directory, "manifest.toml");
  if (existsSync(manifest) && !readFileSync(manifest, "utf8").startsWith(GENERATED.trim())) {
    throw new BuildError(
      `The build would replace ${manifest}, which it did not generate. Move its contents to ${entry}, and delete it.`,
    );
  }
  const { module, description, log, stateBytes, licenses } = buildModule(".", entry);
  checkFilesListed(description, join(dirname(entry), "migrations"));
  const files = generateFiles(description, (message) => console.warn(`Warning: ${message}`));
  for (const line of log) console.log(line);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, `${description.name}.wasm`), module);
  for (const [name, text] of files) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), text);
  }
  const licenseFile = join(directory, `${description.name}.LEGAL.txt`);
  if (licenses) writeFileSync(licenseFile, licenses);
  else rmSync(licenseFile, { force: true });
  const size = (bytes: number) => `${Math.round(bytes / 1024)} KiB`;
  console.log(`${description.name}.wasm has ${size(module.length)}, and resets ${size(stateBytes)} before each call`);
  for (const line of describeFuel(module, description)) console.log(line);
}

try {
  build(...process.argv.slice(2));
} catch (error) {
  if (!(error instanceof BuildError)) throw error;
  console.error(error.message);
  process.exitCode = 1;
}
