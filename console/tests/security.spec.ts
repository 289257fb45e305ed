import { execFileSync } from "node:child_process";
import { join } from "node:path";
import type { Locator, Page, Route } from "@playwright/test";
import { checkPage, expect, HTML, open, test } from "./support";
import { Cluster } from "./support/cluster";
import { BINARY } from "../../testing/harness/typescript/process";

const button = (scope: Page | Locator, name: string | RegExp) => scope.getByRole("button", { name, exact: true });
const tab = (page: Page, name: string) => page.getByRole("navigation", { name: "Views" }).getByRole("link", { name });
const rows = (page: Page, name: string) => page.getByRole("table", { name }).locator("tbody").getByRole("row");

async function signIn(page: Page, token: string): Promise<void> {
  await page.getByLabel("Token", { exact: true }).fill(token);
  await page.keyboard.press("Enter");
}

test("sign-in keeps the view and stores no token", { tag: "@smoke" }, async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const signInPage = page.getByRole("heading", { name: "Sign in to Seachange" });

  await test.step("optional credentials", async () => {
    await open(page, cluster, "/security");
    await expect(page.getByText("Credentials optional")).toBeVisible();
    await expect(page.getByText("seachange access bootstrap")).toBeVisible();
    await checkPage(page, "security-open");
    const dialog = page.getByRole("dialog");
    await button(page, "Sign in").first().click();
    await signIn(page, "wrong");
    await expect(dialog.getByRole("alert")).toContainText("does not recognize this token");
    await page.keyboard.press("Escape");
    await expect(dialog).toBeHidden();
    await tab(page, "Tokens").click();
    await expect(button(page, "New token")).toHaveAccessibleDescription(/Only an administrator/);
  });

  await cluster.secure();
  const reader = await cluster.request<{ id: string; token: string }>("POST", "/v1/tokens", {
    principal: HTML,
    roles: ["reader"],
  });

  await test.step("wrong token and deep link", async () => {
    await expect(signInPage).toBeVisible();
    await signIn(
      page,
      reader.token.replace(/.$/, (digit) => (digit === "0" ? "1" : "0")),
    );
    await expect(page.getByRole("alert")).toContainText("You were not signed in");
    await checkPage(page, "sign-in");
    await signIn(page, reader.token);
    await expect(tab(page, "Tokens")).toHaveAttribute("aria-current", "page");
  });

  await test.step("a reader sees reasons, and causes no rejections", async () => {
    for (const name of ["Roles", "Audit log", "Rejected clients", "Tokens"]) {
      await tab(page, name).click();
      await expect(page.getByText(new RegExp(`You may not .*${name}`, "i"))).toBeVisible();
      await expect(page.getByText("You lack the permission “administer”")).toBeVisible();
      await expect(button(page, /New|Revoke|Grant|Delete/)).toHaveCount(0);
    }
    await tab(page, "Access").click();
    await expect(page.getByRole("region", { name: "Your identity" })).toContainText(HTML);
    await expect(page.getByRole("row", { name: /^read / })).toContainText("Allowed");
    await expect(page.getByRole("row", { name: /^send / })).toContainText("Not allowed");
    await checkPage(page, "security-access");
    expect(JSON.stringify(await cluster.request("GET", "/v1/access/refused"))).not.toContain(HTML);
  });

  await test.step("browser storage", async () => {
    const stored = await page.evaluate(async () => [{ ...localStorage }, { ...sessionStorage }, history.state]);
    expect(JSON.stringify(stored)).not.toContain(reader.token);
    expect(await page.evaluate(() => indexedDB.databases())).toEqual([]);
    expect(await page.context().cookies()).toEqual([]);
  });

  await test.step("sign-out and revocation", async () => {
    await button(page, "Sign out").click();
    await expect(signInPage).toBeVisible();
    await signIn(page, reader.token);
    await expect(button(page, "Sign out")).toBeVisible();
    await cluster.request("DELETE", `/v1/tokens/${reader.id}`);
    await expect(signInPage).toBeVisible();
    await expect(page.getByRole("alert")).toContainText("no longer accepted");
  });
});

test("an administrator manages roles and tokens", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const dialog = page.getByRole("dialog");
  await cluster.secure();
  const newToken = (options = "") =>
    cluster.request<{ id: string; token: string }>(
      "POST",
      "/v1/tokens",
      `{"principal": "admin", "roles": []${options}}`,
    );
  // A page must not fail on a time beyond 2^53.
  const [first, second] = [await newToken(), await newToken(', "expires_at_ms": 9007199254740993')];
  await open(page, cluster, "/security/roles", first.token);

  await test.step("roles", async () => {
    await button(page, "New role").click();
    await dialog.getByLabel("Name").fill("clerk");
    await dialog.getByLabel("Grants").fill("send ledger transfer");
    // The dialog keeps its text while the user replaces a token that is no longer accepted.
    await cluster.request("DELETE", `/v1/tokens/${first.id}`);
    await signIn(page, second.token);
    await expect(dialog.getByLabel("Grants")).toHaveValue("send ledger transfer");
    await button(dialog, "Create").click();
    await button(page, "Edit clerk").click();
    await dialog.getByLabel("Grants").fill("send ledger transfer\nread ledger accounts");
    await checkPage(page, "security-edit-role");
    await button(dialog, "Save").click();
    await button(page, "Grant clerk").click();
    await dialog.getByLabel("Holder").fill(HTML);
    await button(dialog, "Grant").click();
    await expect(button(page, `Revoke clerk from ${HTML}`)).toBeVisible();
    expect(await cluster.cli("role", "check", HTML, "read", "ledger", "accounts")).toContain("clerk");
    await checkPage(page, "security-roles");
    await button(page, `Revoke clerk from ${HTML}`).click();
    await button(dialog, "Revoke").click();
    await expect(page.getByRole("row", { name: "clerk" })).not.toContainText(HTML);

    await button(page, "New role").click();
    await dialog.getByLabel("Name").fill("clerk");
    await button(dialog, "Create").click();
    await expect(dialog.getByRole("alert")).toContainText("already exists");

    // A write that outlives its dialog cannot be repeated, and its failure is still reported.
    const held = new Promise<Route>((resolve) => void page.route(/\/v1\/roles\/teller$/, resolve, { times: 1 }));
    await dialog.getByLabel("Name").fill("teller");
    await button(dialog, "Create").click();
    const request = await held;
    await page.keyboard.press("Escape");
    await expect(button(page, "New role")).toHaveAccessibleDescription(/still in progress/);
    await request.abort();
    await expect(page.getByRole("alert")).toContainText("New role. The outcome is unknown");
    await button(page, "Dismiss").click();

    await button(page, "Delete clerk").click();
    await button(dialog, "Delete").click();
    await expect(page.getByRole("row", { name: "clerk" })).toHaveCount(0);
  });

  await test.step("tokens", async () => {
    await tab(page, "Tokens").click();
    await button(page, "New token").click();
    await dialog.getByLabel("Principal").fill(HTML);
    await dialog.getByLabel("reader").check();
    await dialog.getByLabel("Expires").selectOption("1");
    await checkPage(page, "security-new-token");
    await button(dialog, "Create").click();
    const secret = (await dialog.getByRole("group", { name: "New token" }).textContent()) ?? "";
    const headers = { authorization: `Bearer ${secret}` };
    const statusOf = async (path: string) => (await fetch(cluster.url + path, { headers })).status;
    expect(await statusOf("/v1/status")).toBe(200);
    expect(await statusOf("/v1/roles")).toBe(403);
    await checkPage(page, "security-secret");
    await button(dialog, "Done").click();
    const row = page.getByRole("row", { name: HTML });
    await expect(row).toContainText(/reader.*Expires soon/);
    expect(await page.content()).not.toContain(secret);
    await checkPage(page, "security-tokens");
    await button(row, /^Revoke/).click();
    await button(dialog, "Revoke").click();
    await expect(row).toHaveCount(0);
    expect(await statusOf("/v1/status")).toBe(401);
  });

  await test.step("rejected clients", async () => {
    await tab(page, "Rejected clients").click();
    await expect(page.getByRole("row", { name: HTML })).toContainText(/administer.*Rejected/);
    await checkPage(page, "security-rejected");
    await page.getByLabel("Filter").fill("onerror");
    await expect(rows(page, "Rejected clients")).toHaveCount(1);
  });
});

test("the audit log is paged and filtered", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const token = await cluster.secure();
  const grant = (holder: string) => cluster.request("PUT", `/v1/roles/reader/holders/${encodeURIComponent(holder)}`);
  await expect(cluster.request("DELETE", "/v1/roles/missing")).rejects.toThrow();
  await Promise.all(Array.from({ length: 51 }, (_, number) => grant(`till-${number}`)));
  await grant(HTML);
  await open(page, cluster, "/security/audit", token);
  const records = rows(page, "Audit log");

  await expect(records.first()).toContainText(`grant reader to ${HTML}`);
  await expect(records).toHaveCount(50);
  await button(page, "Older").click();
  await expect(records.filter({ hasText: "grant reader" })).toHaveCount(2);
  await checkPage(page, "security-audit");
  await button(page, "Newer").click();
  await expect(records.first()).toContainText(HTML);

  await page.getByLabel("Contains").fill("TILL-");
  await button(page, "Search").click();
  await expect(records.first()).toContainText("till-");
  await button(page, "Older").click();
  await expect(records).toHaveCount(1);
  await open(page, cluster, "/security/audit?outcome=rejected&principal=admin");
  await expect(records).toHaveText([/remove role missing.*unknown_role/]);
});

test("every member's certificate is shown with warnings", async ({ page }) => {
  const cluster = new Cluster();
  try {
    const certificate = (...args: string[]) =>
      execFileSync(BINARY, ["cert", ...args], { cwd: cluster.directory, stdio: "pipe" });
    certificate("create-ca", "--expires", "60d");
    for (const [name, expires] of [
      ["a", "50d"],
      ["b", "3d"],
    ] as const) {
      certificate("create-node", name, "--expires", expires);
      await cluster.addNode(name, "--ca", join("certs", "ca.crt"), "--certificate", join("certs", `${name}.crt`));
    }
    await cluster.settled();
    await open(page, cluster, "/security/tls");
    await expect(rows(page, "Node certificates")).toHaveText([/^a(?!.*Expires soon)/, /^b.*Expires soon/]);
    await expect(page.getByText("The certificate of node b expires")).toBeVisible();
    await expect(rows(page, "Certificate authorities")).toHaveText([/a, b.*Expires soon/]);
    await checkPage(page, "security-certificates");
  } finally {
    await cluster.stop();
  }
});
