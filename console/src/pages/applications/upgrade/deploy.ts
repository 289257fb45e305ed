/** The requests that check and plan a deployment. */

import { api, send } from "../../../api/client";
import { ApiError } from "../../../api/error";
import type { Schemas } from "../../../api/types";
import { hasPrograms } from "../manifest";
import type { PlanFields } from "./options";
import { readPackage, withLine, type Package } from "./package";
import { MANIFEST } from "./source";
import { parseToml } from "./toml";

export const TRANSFORM = "transform";

const POLL_MS = 250;
const TRANSFORM_WAIT_MS = 120_000;
const UPLOAD_TIMEOUT_MS = 300_000;

type Report = (step: string) => void;

function planRequest({ manifest, module }: Package, fields: PlanFields): Schemas["PlanRequest"] {
  return { manifest, code: module ? { module: module.digest } : { native: true }, ...fields };
}

/** Throws the rejection of a plan again, with the line of the manifest that caused it. */
function rethrow({ text }: Package, error: unknown): never {
  if (error instanceof ApiError) {
    throw new ApiError(error.code, error.status, withLine(text, error.problem.pointer, error.message), error.problem);
  }
  throw error;
}

export async function dryRun(contents: Package, fields: PlanFields, signal?: AbortSignal): Promise<Schemas["DryRun"]> {
  const request = api.post("/v1/changes/dry-run", { body: planRequest(contents, fields), signal });
  const report = await request.catch((error: unknown) => rethrow(contents, error));
  const checks = report.checks.map((check) => ({ ...check, what: withLine(contents.text, check.pointer, check.what) }));
  return { ...report, checks };
}

async function uploadAndPlan(contents: Package, fields: PlanFields): Promise<number> {
  const { module } = contents;
  if (module) {
    const body = new Blob([module.bytes]);
    await api.put("/v1/modules/{module}", { path: { module: module.digest }, body, timeoutMs: UPLOAD_TIMEOUT_MS });
  }
  const request = api.post("/v1/changes", { body: planRequest(contents, fields) });
  return (await request.catch((error: unknown) => rethrow(contents, error))).change;
}

async function transformFile(file: string): Promise<File> {
  const response = await send("get", "/v1/packages/transform/{file}", { path: { file }, timeoutMs: UPLOAD_TIMEOUT_MS });
  return new File([response.body], file);
}

async function waitUntilFinalized(change: number): Promise<void> {
  const subject = `Change ${change}, which installs the application ${TRANSFORM},`;
  for (const deadline = performance.now() + TRANSFORM_WAIT_MS; performance.now() < deadline;) {
    const { stage } = await api.get("/v1/changes/{change}", { path: { change } });
    if (stage === "finalized") {
      return;
    }
    if (stage === "aborted" || stage === "reverted") {
      throw new Error(`${subject} was ${stage}. The manifest’s programs need that application. Try again.`);
    }
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  throw new Error(`${subject} is not complete yet. Check what blocks it under Changes, and then try again.`);
}

/** Installs or upgrades the built-in application that runs jq programs, unless it is up to date. */
async function installTransform(report: Report): Promise<void> {
  const installed = (await api.get("/v1/apps")).apps.find(({ name }) => name === TRANSFORM);
  const { version } = parseToml(await (await transformFile(MANIFEST)).text());
  if ((installed?.in_force ?? 0) >= Number(version)) {
    return;
  }
  report(`Installing the application ${TRANSFORM}…`);
  const upload = async (): Promise<number> =>
    uploadAndPlan(await readPackage({ directories: [""], find: transformFile }, "", false), { finalize: true });
  // An earlier attempt may have planned the installation already.
  const isUnderWay = installed?.change != null && installed.change !== installed.reversible;
  await waitUntilFinalized((isUnderWay ? installed.change : undefined) ?? (await upload()));
}

/** Uploads a package, and plans the change to its version. Returns the change's id. */
export async function deploy(contents: Package, fields: PlanFields, report: Report): Promise<number> {
  report("Checking the plan…");
  // A plan that cannot complete would block every other change to the application.
  const refused = (await dryRun(contents, fields)).checks.find(({ verdict }) => verdict === "refused");
  if (refused) {
    throw new Error(`Nothing was planned: ${refused.what}`);
  }
  if (hasPrograms(contents.manifest)) {
    await installTransform(report);
  }
  report(contents.module ? "Uploading the module…" : "Planning the change…");
  return uploadAndPlan(contents, fields);
}
