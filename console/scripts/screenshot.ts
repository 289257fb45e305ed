/** Upgrades the demo's ledger in the console, and saves the change's page as the README's screenshot. */

import { join } from "node:path";
import { chromium, expect } from "@playwright/test";
import { launchOptions } from "../tests/support/browser";
import { chooseUpgrade, perform, withDemo } from "../tests/support/demo";
import { ROOT } from "../../testing/harness/typescript/process";

/** The traffic that the chart shows before and after the switch. */
const BEFORE_MS = 38_000;
const AFTER_MS = 18_000;

const browser = await chromium.launch(launchOptions());
try {
  await withDemo(async ({ consoleUrl, packagePath }) => {
    const page = await browser.newPage({ viewport: { width: 1280, height: 720 }, deviceScaleFactor: 1.5 });
    await page.goto(consoleUrl);
    await chooseUpgrade(page, packagePath);
    await page.getByLabel("Rehearse", { exact: true }).check();
    await page.getByLabel("Confirmation deadline").fill("10m");
    await perform(page, "Upgrade to version 2");
    await page.waitForTimeout(BEFORE_MS);
    await perform(page, "Approve");
    await expect(page.getByText("Runs version 2")).toHaveCount(3, { timeout: 60_000 });
    await page.mouse.move(0, 0);
    await page.waitForTimeout(AFTER_MS);
    await page.screenshot({ path: join(ROOT, "docs/console.png") });
  });
} finally {
  await browser.close();
}
