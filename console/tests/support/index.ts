/** The fixtures and checks that all browser tests use. */

import { join } from "node:path";
import AxeBuilder from "@axe-core/playwright";
import { test as base, expect, type Locator, type Page } from "@playwright/test";
import { Cluster } from "./cluster";

export { expect };

/** Markup for user-supplied fields. `checkPage` fails if it became an element. */
export const HTML = "<img src=x onerror=alert(1)><b id=injected>bold</b>";

interface Fixtures {
  /** Starts a cluster that is stopped after the test. */
  startCluster: (size?: number, ...flags: string[]) => Promise<Cluster>;
}

export const test = base.extend<Fixtures>({
  // Depending on the page makes Playwright take its failure screenshot while the cluster is still running.
  startCluster: async ({ page }, use) => {
    const clusters: Cluster[] = [];
    await use(async (size = 1, ...flags) => {
      const cluster = new Cluster();
      clusters.push(cluster);
      await cluster.start(size, ...flags);
      return cluster;
    });
    await page.close();
    await Promise.all(clusters.map((cluster) => cluster.stop()));
  },

  // Fails a test in which the page throws, violates its content security policy or contacts another origin.
  page: async ({ page }, use) => {
    const faults: string[] = [];
    page.on("pageerror", (error) => faults.push(`uncaught: ${error.stack}`));
    page.on("dialog", (dialog) => {
      faults.push(`script dialog: ${dialog.message()}`);
      void dialog.dismiss();
    });
    page.on("console", (message) => {
      if (/Content.Security.Policy|Trusted(HTML|Script)/i.test(message.text())) {
        faults.push(message.text());
      }
    });
    page.on("request", (request) => {
      const url = new URL(request.url());
      if (!request.isNavigationRequest() && url.origin !== new URL(page.url()).origin) {
        faults.push(`request to another origin: ${url.href}`);
      }
      if (/seachange-[0-9a-f]{16}-[0-9a-f]{64}/.test(url.href + page.url())) {
        faults.push("a token is in a URL");
      }
    });
    const assets = process.env.CONSOLE_ASSETS;
    if (assets !== undefined) {
      await page.route(/\/ui\/[\w.]*$/, async (route) => {
        const file = new URL(route.request().url()).pathname.split("/").at(-1) || "index.html";
        const policy = (await route.fetch()).headers()["content-security-policy"];
        await route.fulfill({ path: join(assets, file), headers: policy ? { "content-security-policy": policy } : {} });
      });
    }
    await use(page);
    expect(faults).toEqual([]);
  },
});

/** Opens a view, and signs in if there is a token. Later calls for the same server keep the user signed in. */
export async function open(page: Page, server: { url: string }, path = "/", token?: string): Promise<void> {
  await page.goto(`${server.url}/ui/#${path}`);
  if (token !== undefined) {
    await page.getByLabel("Token", { exact: true }).fill(token);
    await page.getByRole("button", { name: "Sign in" }).click();
    await expect(page.getByRole("button", { name: "Sign out" })).toBeVisible();
  }
}

/** Asserts that a button is disabled because the user lacks a permission. */
export async function expectForbidden(button: Locator): Promise<void> {
  await expect(button).toBeDisabled();
  await expect(button).toHaveAccessibleDescription(/You lack the permission/);
}

/**
 * Checks the current view for injected markup, horizontal overflow and serious accessibility violations. If
 * `SCREENSHOTS` names a directory, it also checks the dark theme, and saves the view there in both themes.
 */
export async function checkPage(page: Page, name: string): Promise<void> {
  await expect(page.getByRole("status", { name: "Loading" })).toHaveCount(0);
  await expect(page.locator("#injected, img[src=x]")).toHaveCount(0);
  const directory = process.env.SCREENSHOTS;
  for (const colorScheme of directory === undefined ? (["light"] as const) : (["dark", "light"] as const)) {
    if (directory !== undefined) {
      await page.emulateMedia({ colorScheme });
      await expect(page.locator("html")).toHaveAttribute("data-theme", colorScheme);
      await page.evaluate(() => scrollTo(0, 0));
      await page.screenshot({ path: join(directory, `${name}-${colorScheme}.png`), fullPage: true });
    }
    // The legacy mode runs in the page itself, which saves opening a second page for each check.
    const { violations } = await new AxeBuilder({ page })
      .setLegacyMode()
      .options({ resultTypes: ["violations"] })
      .analyze();
    const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
    const found = serious.flatMap(({ id, nodes }) =>
      nodes.map((node) => `${id}: ${node.html}: ${node.failureSummary}`),
    );
    expect.soft(found, `accessibility of ${name}`).toEqual([]);
  }
  const overflow = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  expect.soft(overflow, `horizontal overflow of ${name}`).toBeLessThanOrEqual(0);
}
