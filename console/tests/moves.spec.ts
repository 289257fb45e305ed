import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "../../testing/harness/typescript/process";
import { checkPage, expect, HTML, open, test } from "./support";

const SPLIT = '[[tables]]\nname = "kinds"\n[[moves]]\nfrom = "resources"\nto = "kinds"\nfields = ["kind"]\n';

/** A move that loses all properties in both directions. */
const DROP_PROPERTIES = `[[moves]]
from = "resources"
to = "resources"
document = '.document | if . then .properties = {} else null end'
back = '.document | if . then .properties = {} else null end'
`;

test("moves report partial rows, dropped values and remainders", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const source = join(ROOT, "apps/resources-1");
  const split = join(cluster.directory, "split");
  mkdirSync(split);
  copyFileSync(join(source, "resources.wasm"), join(split, "resources.wasm"));
  const manifest = readFileSync(join(source, "manifest.toml"), "utf8").replace("version = 1", "version = 2");
  writeFileSync(join(split, "manifest.toml"), `${manifest}\n${SPLIT}`);
  await cluster.cli("app", "install", source);
  await cluster.cli("send", "resources", "import", '[{"id":"db","kind":"server"}]');
  await cluster.cli("app", "upgrade", "resources", split);
  // The module knows only one half of the split, so it leaves the other half behind.
  await cluster.cli("send", "resources", "remove", '{"id":"db"}');

  const { reversible } = await cluster.request<{ reversible: number }>("GET", "/v1/apps/resources");
  await open(page, cluster, `/changes/${reversible}`);
  await expect(page.getByRole("heading", { name: "Upgrade resources to version 2" })).toBeVisible();
  const dialog = page.getByRole("dialog");
  const dryRun = dialog.getByRole("status", { name: "Dry run" });
  const revert = { name: "Revert", exact: true };
  await page.getByRole("button", revert).click();
  await expect(dryRun).toContainText("would reject this revert");
  await expect(dialog.getByRole("button", revert)).toBeEnabled();
  await page.keyboard.press("Escape");
  const approve = { name: "Approve", exact: true };
  await page.getByRole("button", approve).click();
  await dialog.getByRole("button", approve).click();
  await expect(page.getByRole("button", approve)).toHaveCount(0);

  await test.step("revert without a dry run", async () => {
    await page.route("**/revert/dry-run", (route) => route.fulfill({ status: 404 }));
    await page.getByRole("button", revert).click();
    await expect(dryRun).toContainText("The dry run failed");
    await dialog.getByRole("button", revert).click();
    await expect(page.getByRole("list", { name: "Stages" })).toContainText("Reverted");
    await page.unroute("**/revert/dry-run");
  });

  await test.step("dropped values", async () => {
    const rows = [{ id: "web", kind: "server", properties: { [HTML]: "old" } }];
    await cluster.cli("send", "resources", "import", JSON.stringify(rows));
    const next = manifest.replace("version = 2", "version = 3");
    writeFileSync(join(split, "manifest.toml"), `${next}\n${DROP_PROPERTIES}`);
    await cluster.cli("app", "upgrade", "resources", split);
    const application = await cluster.request<{ reversible: number }>("GET", "/v1/apps/resources");
    await open(page, cluster, `/changes/${application.reversible}`);
    await page.getByRole("button", { name: "Finalize", exact: true }).click();
    await expect(dryRun).toContainText(`/properties/${HTML.replace("/", "~1")}: 1 value`);
    await checkPage(page, "change-finalize");
    await page.keyboard.press("Escape");
  });

  await test.step("remainders", async () => {
    await cluster.cli("send", "resources", "set", '{"id":"web","name":"zone","value":"new"}');
    await page.getByRole("button", revert).click();
    await expect(dryRun).toContainText("found no problems");
    await dialog.getByRole("button", revert).click();
    await expect(dialog).toBeHidden();
    await open(page, cluster, "/applications/resources");
    const row = page.getByRole("table", { name: "Remainders" }).getByRole("row", { name: "resources 3 Restored" });
    await expect(row).toHaveText(/another upgrade1[1-9]\d* B$/);
  });
});
