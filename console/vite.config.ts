import { defineConfig } from "vite";

const node = process.env.SEACHANGE_URL ?? "http://127.0.0.1:7070";

export default defineConfig({
  // Relative URLs work under any path prefix.
  base: "./",
  server: { proxy: { "/v1": node } },
  build: {
    outDir: "../crates/edge/src/console/assets",
    emptyOutDir: true,
    modulePreload: false,
    assetsInlineLimit: 0,
    chunkSizeWarningLimit: 1200,
    license: { fileName: "LICENSES.txt" },
    rolldownOptions: {
      checks: { moduleLevelDirective: false },
      // One bundle with a fixed name, so that a load balancer can fetch each file from a node of any release.
      output: { entryFileNames: "console.js", assetFileNames: "console[extname]", codeSplitting: false },
    },
  },
});
