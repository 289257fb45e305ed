/** Generates `src/api/schema.d.ts` from the OpenAPI document of the built binary. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import openapiTypeScript, { astToString, type OpenAPI3 } from "openapi-typescript";
import { Cluster } from "../tests/support/cluster";

const cluster = new Cluster();
try {
  await cluster.addNode("a");
  const document = await cluster.request<OpenAPI3>("GET", "/v1/openapi.json");
  const types = await openapiTypeScript(document, { defaultNonNullable: false, emptyObjectsUnknown: true });
  writeFileSync(join(import.meta.dirname, "../src/api/schema.d.ts"), astToString(types));
} finally {
  await cluster.stop();
}
