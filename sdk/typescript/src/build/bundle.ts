// Bundles an application and its packages into one script.
import { createRequire, isBuiltin } from "node:module";
import { join, resolve, sep } from "node:path";
import { fileURLToPath } from "node:url";

import { BuildError } from "./error.js";
import { featuresOf, INTL_REPLACEMENTS } from "./features.js";
import { encodeSourceMap } from "./source-map.js";

/** The part of esbuild's API that is used here. esbuild is a dependency of the project, and not of the SDK. */
interface Esbuild {
  buildSync(options: object): { outputFiles: { path: string; text: string }[] };
  formatMessagesSync(messages: Message[], options: { kind: "error" }): string[];
}
interface Message {
  text: string;
  notes: { text: string }[];
}

const SOURCES = fileURLToPath(new URL("..", import.meta.url));

function loadEsbuild(project: string): Esbuild {
  try {
    return createRequire(join(project, "package.json"))("esbuild") as Esbuild;
  } catch (cause) {
    throw new BuildError(`Cannot load esbuild in ${project}. Run \`npm install\` there.`, { cause });
  }
}

/** esbuild would recommend building for Node.js. */
function explainBuiltIn(message: Message): Message {
  const name = /^Could not resolve "(.*)"$/.exec(message.text)?.[1];
  if (name === undefined || !isBuiltin(name)) return message;
  const text = `An application cannot import "${name}", because it does not run in Node.js and has no files or network`;
  const remedy = "Use a package that also works in browsers. To reach another system, use context.call.";
  return { ...message, text, notes: [{ text: remedy }] };
}

interface Bundle {
  script: string;
  /** The source map, in the runtime's format. */
  sourceMap: Uint8Array;
  /** The license comments that the script omits. */
  licenses: string;
}

export function bundle(project: string, entry: string): Bundle {
  const plain = bundleWith(project, entry, []);
  const features = featuresOf(plain.script);
  return features.length === 0 ? plain : bundleWith(project, entry, features);
}

function bundleWith(project: string, entry: string, features: string[]): Bundle {
  const esbuild = loadEsbuild(project);
  const contents = `
    ${["globals.ts", ...features].map((file) => `import ${JSON.stringify(join(SOURCES, "guest", file))};`).join("")}
    import { serve } from ${JSON.stringify(join(SOURCES, "guest/dispatch.ts"))};
    import app from ${JSON.stringify(resolve(project, entry))};
    serve(app);`;
  let files;
  try {
    files = esbuild.buildSync({
      stdin: { contents, resolveDir: project },
      absWorkingDir: project,
      // The application must use the copy of the SDK that belongs to this runtime.
      alias: { "seachange-sdk": join(SOURCES, "index.ts") },
      bundle: true,
      platform: "browser",
      format: "iife",
      target: "es2022",
      define: { "process.env.NODE_ENV": '"production"', global: "globalThis", ...INTL_REPLACEMENTS },
      legalComments: "external",
      sourcemap: "external",
      sourcesContent: false,
      outfile: "bundle.js",
      write: false,
      logLevel: "silent",
    }).outputFiles;
  } catch (error) {
    const { errors } = error as { errors?: Message[] };
    if (errors === undefined) throw error;
    throw new BuildError(esbuild.formatMessagesSync(errors.map(explainBuiltIn), { kind: "error" }).join("").trim());
  }
  const output = (suffix: string) => files.find(({ path }) => path.endsWith(suffix))?.text ?? "";
  const isHidden = (source: string) =>
    source === "<stdin>" || resolve(project, source).startsWith(resolve(SOURCES) + sep);
  return {
    script: output(".js"),
    sourceMap: encodeSourceMap(output(".js.map"), isHidden),
    licenses: output(".LEGAL.txt"),
  };
}
