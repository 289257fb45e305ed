// Builds the packages that the benchmark installs.
import { execFileSync } from "node:child_process";
import { appendFileSync, cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { ROOT } from "../cluster.js";

/** The packages in one directory. Each is built on first use, with the TypeScript SDK that `binary` bundles. */
export class Packages {
  private readonly directory: string;
  private readonly project: string;

  constructor(binary: string, directory: string) {
    this.directory = directory;
    this.project = join(directory, "project");
    mkdirSync(directory);
    execFileSync(binary, ["app", "new", "project", "--lang", "typescript", "--parent", directory], { stdio: "pipe" });
    cpSync(join(import.meta.dirname, "apps"), join(this.project, "src"), { recursive: true });
  }

  /** Returns the package of an entry file in apps/. */
  typescript(entry: string, hasBallast = false): string {
    const name = hasBallast ? `${entry}-with-ballast` : entry;
    const output = join(this.directory, name);
    if (existsSync(output)) return output;
    if (hasBallast) {
      const source = `import "./ballast.js"; export { default } from "./${entry}.js";`;
      writeFileSync(join(this.project, `src/${name}.ts`), source);
    }
    const tsx = join(ROOT, "console/node_modules/.bin/tsx");
    const printed = execFileSync(tsx, ["sdk/src/build/main.ts", `src/${name}.ts`, output], { cwd: this.project });
    console.error(`${name}: ${printed.toString().trim()}`);
    return output;
  }

  /** Returns a copy of a package, in which `sections` replace the moves at the end of the manifest. */
  extended(original: string, sections: string): string {
    const copy = mkdtempSync(join(this.directory, "copy-"));
    cpSync(original, copy, { recursive: true });
    const manifest = join(copy, "manifest.toml");
    writeFileSync(manifest, readFileSync(manifest, "utf8").replace(/\[\[moves\]\].*/s, ""));
    appendFileSync(manifest, `\n${sections}`);
    return copy;
  }
}
