/** `seachange demo --console`, and the steps that a visitor takes in it. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Page } from "@playwright/test";
import { Server } from "../../../testing/harness/typescript/process";

export interface Demo {
  consoleUrl: string;
  packagePath: string;
}

/** Runs the demo without its scenes until `visit` ends, and returns its exit code. */
export async function withDemo(visit: (demo: Demo) => Promise<void>): Promise<number | null> {
  const home = mkdtempSync(join(tmpdir(), "seachange-console-"));
  const server = new Server(["demo", "--console", "--no-scenes"], home);
  try {
    const [, consoleUrl = ""] = await server.line(/^Console: (.+)/);
    const [, packagePath = ""] = await server.line(/^Upgrade package: (.+)/);
    await visit({ consoleUrl, packagePath });
  } finally {
    await server.kill("SIGINT");
    rmSync(home, { recursive: true, force: true });
  }
  return server.exitCode;
}

export async function chooseUpgrade(page: Page, packagePath: string): Promise<void> {
  await page.getByRole("navigation", { name: "Sections" }).getByRole("link", { name: "Applications" }).click();
  await page.getByRole("button", { name: "Upgrade ledger" }).click();
  const chooser = page.waitForEvent("filechooser");
  await page.getByRole("button", { name: "Choose directory" }).click();
  await (await chooser).setFiles(packagePath);
}

/** Presses the button `label`, and submits its dialog. */
export async function perform(page: Page, label: string): Promise<void> {
  await page.getByRole("button", { name: label, exact: true }).click();
  await page.getByRole("dialog").locator("[type=submit]").click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
}
