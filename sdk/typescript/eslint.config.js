// `cargo xtask typescript` runs this from the repository's root, with the tools that the console installs.
import { createRequire } from "node:module";

const require = createRequire(`${import.meta.dirname}/../../console/package.json`);
const js = require("@eslint/js");
const { defineConfig } = require("eslint/config");
const typescript = require("typescript-eslint");

export default defineConfig(js.configs.recommended, typescript.configs.strict, {
  files: ["sdk/typescript/src/**"],
  extends: [typescript.configs.recommendedTypeChecked],
  languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } },
  rules: { "@typescript-eslint/explicit-module-boundary-types": "error" },
});
