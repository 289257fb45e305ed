import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import type { Locator, Page } from "@playwright/test";
import { checkPage, expect, expectForbidden, HTML, open, test } from "./support";
import type { Cluster } from "./support/cluster";
import { ROOT } from "../../testing/harness/typescript/process";

/** An odd balance beyond 2^53, which a JavaScript number cannot hold. */
const BALANCE = 9_007_199_354_740_993n;

/** Plans an upgrade to the example `apps/SOURCE` under a new version number, and returns the change's id. */
async function plan(cluster: Cluster, source: string, version: number, options: object): Promise<number> {
  const module = readFileSync(join(ROOT, "apps", source, "ledger.wasm"));
  const digest = createHash("sha256").update(module).digest("hex");
  const headers = { authorization: `Bearer ${cluster.adminToken}`, "content-type": "application/octet-stream" };
  const upload = await fetch(`${cluster.url}/v1/modules/${digest}`, { method: "PUT", headers, body: module });
  expect(upload.ok, await upload.text()).toBe(true);
  const manifest = {
    application: "ledger",
    version,
    about: `Charges a fee ${HTML}`,
    commands: [{ name: "open" }, { name: "transfer" }],
    queries: [{ name: "total" }],
    tables: [{ name: "accounts", shape: 2, converts: [1] }],
    streams: [{ name: "ledger.transfers" }],
  };
  const body = { manifest, code: { module: digest }, ...options };
  return (await cluster.request<{ change: number }>("POST", "/v1/changes", body)).change;
}

function send(cluster: Cluster, command: string, payload: unknown): Promise<unknown> {
  return cluster.request("POST", `/v1/apps/ledger/commands/${command}`, payload);
}

/** Sends transfers one after another. `stop` returns the acknowledged ids, and throws if any transfer failed. */
function startLoad(cluster: Cluster): { stop: () => Promise<string[]> } {
  const acknowledged: string[] = [];
  let isRunning = true;
  const run = async (): Promise<void> => {
    while (isRunning) {
      const id = `transfer-${acknowledged.length}`;
      await send(cluster, "transfer", { id, from: HTML, to: "payee", amount: 1 });
      acknowledged.push(id);
      // The pause limits the load, to leave the processors to the browser.
      await setTimeout(40);
    }
  };
  const failure = run().catch((error: unknown) => error);
  return {
    stop: async () => {
      isRunning = false;
      expect(await failure).toBeUndefined();
      return acknowledged;
    },
  };
}

function button(scope: Page | Locator, name: string): Locator {
  return scope.getByRole("button", { name, exact: true });
}

/** Opens the dialog of a step, and checks that it says whether the step can be undone. */
async function begin(page: Page, step: string, canBeUndone: boolean): Promise<Locator> {
  await button(page, step).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText(canBeUndone ? "This can be undone." : "This cannot be undone.");
  return dialog;
}

async function take(page: Page, step: string, canBeUndone: boolean): Promise<void> {
  const dialog = await begin(page, step, canBeUndone);
  await dialog.getByLabel("Reason").fill(HTML);
  await button(dialog, step).click();
  await expect(dialog).toBeHidden();
}

test("upgrade is rehearsed and reverted under load", async ({ page, startCluster }) => {
  const cluster = await startCluster(3);
  await cluster.cli("app", "install", "apps/ledger-1");
  await send(cluster, "open", `{"id": ${JSON.stringify(HTML)}, "owner": "Ada Lovelace", "balance": ${BALANCE}}`);
  await send(cluster, "open", { id: "payee", owner: "Alan Turing", balance: 1 });
  // The example ledger-3 traps when it converts a balance that is a multiple of 13.
  await send(cluster, "open", { id: `${HTML}13`, owner: "Grace Hopper", balance: 130 });
  await send(cluster, "open", { id: "other", owner: "Edsger Dijkstra", balance: 1 });
  const admin = await cluster.secure();
  const reader = await cluster.token("reader");
  const node = cluster.node("b");
  const card = (name: string): Locator => page.getByRole("region", { name, exact: true });
  const stages = page.getByRole("list", { name: "Stages" });
  const signInAs = async (token: string, id: number): Promise<void> => {
    await button(page, "Sign out").click();
    await open(page, node, `/changes/${id}`, token);
  };

  await test.step("failed verification and automatic revert", async () => {
    await open(page, node, `/changes/${await plan(cluster, "ledger-3", 2, { verify_data: true })}`, admin);
    await expect(card("Blocked")).toContainText("Stored rows failed verification");
    await expect(card("Blocked")).toContainText("cannot read 1 row of table accounts");
    await expect(page.locator("header .badge")).toContainText(["Blocked"]);
    await expect(card("Data verification")).toContainText(`${HTML}13`);
    await take(page, "Approve", true);
    await expect(page.getByRole("group", { name: "Version 2" })).toContainText("Active");
    await send(cluster, "transfer", { from: `${HTML}13`, to: "other", amount: 1 });
    await expect(page.getByRole("group", { name: "Cause" })).toContainText(`${HTML}13`);
    await checkPage(page, "change-reverted-automatically");
  });

  const load = startLoad(cluster);
  const rehearse = { commands: 10, expected: [`events:ledger.transfers/${HTML}`] };
  const id = await plan(cluster, "ledger-2", 3, { rehearse, confirm_within_ms: 600_000, refusals_max: 5 });

  await test.step("a role that may only see changes gets no samples", async () => {
    await cluster.request("PUT", "/v1/roles/observer", { grants: ["see"] });
    await signInAs(await cluster.token("observer"), id);
    await expect(card("Rehearsal")).toContainText("The samples are hidden");
    await expectForbidden(button(page, "Approve"));
    await expectForbidden(button(page, "Abort"));
  });

  await test.step("differences and approval", async () => {
    await signInAs(admin, id);
    await expect(card("Blocked")).toContainText("The rehearsal found unexpected differences");
    await card("Rehearsal").getByLabel("Sample").selectOption({ index: 1 });
    await expect(page).toHaveURL(/sample=\d+\.\d+/);
    const differences = card("Rehearsal").getByRole("table");
    await expect(differences.getByRole("row", { name: "fee: none" }).first()).toContainText("fee: 1");
    await expect(differences).toContainText(`Row ${HTML} of accounts`);
    const balances = /from: (\d+)\s+from: (\d+)/.exec(await differences.innerText());
    expect(BigInt(balances?.[1] ?? 0) - BigInt(balances?.[2] ?? 0)).toBe(1n);
    await checkPage(page, "change-blocked");
    await take(page, "Approve", true);
  });

  await test.step("switch", async () => {
    await expect(page.getByRole("timer")).toContainText(/(10|9) min/);
    const { switch_index } = await cluster.request<{ switch_index: number }>("GET", `/v1/changes/${id}`);
    const index = switch_index.toLocaleString("en-US");
    await expect(page.getByRole("group", { name: "Switch index" })).toHaveText(`Switch index${index}`);
    await expect(page.getByRole("img", { name: `Switch at ${index}` })).toBeVisible();
    await expect(card("Nodes").getByText("Runs version 3")).toHaveCount(3);
    await checkPage(page, "change-switched");
    await signInAs(reader, id);
    for (const step of ["Confirm", "Revert", "Finalize"]) {
      await expectForbidden(button(page, step));
    }
    await signInAs(admin, id);
  });

  await test.step("confirm and revert", async () => {
    await take(page, "Confirm", true);
    await expect(page.getByRole("timer")).toBeHidden();
    // The dry run never responds.
    await page.route("**/revert/dry-run", () => undefined);
    await take(page, "Revert", false);
    await expect(stages.getByRole("listitem")).toContainText(["Rehearsed", "Switched", "Confirmed", "Reverted"]);
    await expect(card("History").getByRole("row", { name: "Reverted: version 1" })).toContainText(HTML);
    await expect(page.getByRole("img", { name: /Switch at .*Revert at [\d,]+$/ })).toBeVisible();
  });

  await test.step("abort", async () => {
    const endless = { commands: 1_000_000, differences_max: 1_000_000 };
    await open(page, node, `/changes/${await plan(cluster, "ledger-2", 4, { rehearse: endless })}`);
    await expect(page.getByRole("group", { name: "Rehearsal progress" })).toContainText("remaining");
    await begin(page, "Abort", false);
    await checkPage(page, "change-abort");
    await page.keyboard.press("Escape");
    await take(page, "Abort", false);
    await expect(stages).toContainText("Aborted");
  });

  await test.step("finalize", async () => {
    await open(page, node, `/changes/${await plan(cluster, "ledger-2", 5, {})}`);
    await expect(button(page, "Finalize")).toHaveClass(/button-default/);
    await take(page, "Finalize", false);
    await expect(page.getByRole("group", { name: "Convert the rows of table accounts" })).toContainText("Done");
  });

  await test.step("each acknowledged transfer was applied once", async () => {
    const acknowledged = await load.stop();
    const headers = { authorization: `Bearer ${admin}` };
    const events = await (await fetch(`${cluster.url}/v1/streams/ledger.transfers?limit=100000`, { headers })).text();
    expect(events.match(/transfer-\d+/g)).toEqual(acknowledged);
    const payee = await cluster.request("GET", "/v1/apps/ledger/tables/accounts/rows/payee");
    expect(payee).toMatchObject({ document: { balance: { amount: 1 + acknowledged.length } } });
  });

  await test.step("panic message", async () => {
    await open(page, node, `/changes/${await plan(cluster, "ledger-3", 6, {})}`);
    await expect(page.getByRole("group", { name: "Version 6" })).toContainText("Active");
    await send(cluster, "transfer", { from: HTML, to: "other", amount: 13 });
    await expect(page.getByRole("group", { name: "Cause" })).toContainText("the first fault that this version is for");
  });

  await test.step("list", async () => {
    await page.getByRole("navigation", { name: "Breadcrumbs" }).getByRole("link").click();
    const links = page.getByRole("table", { name: "Changes" }).getByRole("link");
    await expect(links.first()).toHaveText("Upgrade ledger to version 6");
    await checkPage(page, "changes");
    await page.getByRole("combobox", { name: "Stage" }).selectOption("reverted");
    await page.getByRole("searchbox").fill("version 3");
    await expect(page).toHaveURL(/search=version\+3&stage=reverted/);
    await expect(links).toHaveText(["Upgrade ledger to version 3"]);
    await open(page, node, "/changes/99999999");
    await expect(page.getByText("This change does not exist")).toBeVisible();
  });
});
