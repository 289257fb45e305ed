import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "../../testing/harness/typescript/process";
import { expect, open, test } from "./support";

const SPLIT = '[[tables]]\nname = "kinds"\n[[moves]]\nfrom = "resources"\nto = "kinds"\nfields = ["kind"]\n';

test("partial rows need one approval", async ({ page, startCluster }) => {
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
  const approve = { name: "Approve", exact: true };
  await page.getByRole("button", approve).click();
  await page.getByRole("dialog").getByRole("button", approve).click();
  await expect(page.getByRole("button", approve)).toHaveCount(0);
  await expect(page.getByRole("button", { name: "Revert", exact: true })).toBeEnabled();
});
