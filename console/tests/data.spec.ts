import { readFileSync } from "node:fs";
import type { Locator, Page } from "@playwright/test";
import { checkPage, expect, expectForbidden, HTML, open, test } from "./support";
import type { Cluster } from "./support/cluster";

const BOOKS = "/v1/collections/books";

const button = (scope: Page | Locator, name: string) => scope.getByRole("button", { name, exact: true });
const keys = (page: Page) => page.getByRole("table", { name: "Rows" }).getByRole("link");
const commandIn = async (scope: Page | Locator) =>
  (await scope.getByRole("group", { name: "CLI equivalent" }).last().textContent()) ?? "";

async function read(cluster: Cluster, path: string): Promise<string> {
  return (await fetch(cluster.url + path)).text();
}

async function download(page: Page, name: string): Promise<string> {
  const [saved] = await Promise.all([page.waitForEvent("download"), button(page, name).click()]);
  return readFileSync(await saved.path(), "utf8");
}

test("rows are browsed by key and index, and update live", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  await cluster.request("PUT", BOOKS, { indexes: [{ name: "year", fields: ["year"] }] });
  const authors = ["Frank Herbert", "Ursula K. Le Guin", "Octavia Butler"];
  const id = (number: number) => `book-${String(number).padStart(2, "0")}`;
  const writes = Array.from({ length: 60 }, (_, number) => ({
    how: "create",
    id: id(number),
    document: { title: `Volume ${number}`, author: authors[number % 3], year: 2020 - number, tags: ["fiction"] },
  }));
  await cluster.request("POST", `${BOOKS}/bulk`, { writes });

  await open(page, cluster, "/data");
  await expect(page.getByRole("row", { name: "books" }).getByRole("cell").last()).toHaveText("60");
  await checkPage(page, "data");

  await test.step("paging", async () => {
    await page.getByRole("link", { name: "books" }).click();
    await page.getByLabel("Rows per page").selectOption("25");
    await expect(keys(page)).toHaveCount(25);
    for (const [name, first] of [
      ["Next", 25],
      ["Next", 50],
      ["Previous", 25],
      ["Next", 50],
    ] as const) {
      await button(page, name).click();
      await expect(keys(page).first()).toHaveText(id(first));
    }
    // A link has the cursor, but not the history of earlier pages.
    const link = page.url();
    await open(page, cluster, "/data");
    await page.goto(link);
    for (const first of [25, 0]) {
      await button(page, "Previous").click();
      await expect(keys(page).first()).toHaveText(id(first));
    }
    await expect(button(page, "Previous")).toBeDisabled();
  });

  await test.step("live updates", async () => {
    await cluster.request("PATCH", `${BOOKS}/documents/${id(2)}`, { year: 1965 });
    await expect(page.locator(".data-changed-field")).toHaveText(["1965"]);
    await checkPage(page, "data-collection");
    await button(page, "Pause").click();
    await expect(button(page, "Resume")).toBeVisible();
    const requests: string[] = [];
    page.on("request", (request) => requests.push(request.url()));
    await cluster.request("DELETE", `${BOOKS}/documents/${id(0)}`);
    // The status has the same polling interval as the rows.
    await expect.poll(() => requests.filter((url) => url.endsWith("/v1/status")).length).toBeGreaterThan(1);
    expect(requests.filter((url) => url.includes(`${BOOKS}/documents`))).toEqual([]);
    await button(page, "Resume").click();
    await expect(keys(page).first()).toHaveText(id(1));
  });

  await test.step("filters", async () => {
    const search = async (fields: Record<string, string>) => {
      for (const [label, value] of Object.entries(fields)) {
        await page.getByLabel(label).fill(value);
      }
      await button(page, "Search").click();
    };
    await search({ Prefix: "book-1", Start: id(18) });
    await expect(keys(page)).toHaveText([id(18), id(19)]);
    await page.getByLabel("Direction").selectOption("descending");
    await expect(keys(page)).toHaveText([id(19), id(18)]);
    await search({ Equals: "book-1" });
    await expect(page.getByText("No rows match")).toBeVisible();
    await page.getByLabel("Order by").selectOption("year");
    await search({ Start: "1964", End: "1966" });
    await expect(keys(page)).toHaveText([id(55), id(2), id(56)]);
    expect((await cluster.shell(await commandIn(page))).match(/book-\d+/g)).toEqual([id(55), id(2), id(56)]);
  });
});

test("documents are saved exactly, and conflicts lose nothing", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const dialog = page.getByRole("dialog");
  const editor = dialog.getByLabel(/^Document/);
  const path = `${BOOKS}/documents/dune`;
  const exact = '{"big": 18446744073709551617, "2": 1.0, "1": "\\u00e9", "__proto__": {"a": []}}';

  await test.step("creation", async () => {
    await open(page, cluster, "/data");
    await button(page, "New collection").click();
    await dialog.getByLabel("Name").fill("books");
    await button(dialog, "Add index").click();
    await dialog.getByLabel("Index name").fill("title");
    await dialog.getByLabel("Fields").fill("title");
    await dialog.getByLabel("Earlier versions").fill("5");
    await dialog.getByLabel("JSON Schema").fill('{"type": "object"}');
    await checkPage(page, "data-new-collection");
    await button(dialog, "Create").click();
    await button(page, "New document").click();
    await dialog.getByLabel("Id").fill("dune");
    await editor.fill('{}},{"how":"delete"');
    await expect(button(dialog, "Create")).toBeDisabled();
    await editor.fill(exact);
    await button(dialog, "Create").click();
    await expect(page.getByRole("region", { name: "Document" })).toContainText(
      '"big": 18446744073709551617, "2": 1.0, "1": "\\u00e9", "__proto__": { "a": [] }',
    );
    expect(await read(cluster, path)).toBe(exact);
  });

  await test.step("conflict", async () => {
    await button(page, "Edit").click();
    const mine = (await editor.inputValue()).replace("1.0", "2.50");
    await editor.fill(mine);
    const expiresMs = Date.now() + 86_400_000;
    await cluster.request("PUT", `${path}?expires_at_ms=${expiresMs}`, { title: HTML });
    await expect(page.locator("pre")).toContainText(HTML);
    await page.keyboard.press("Escape");
    await page.getByRole("link", { name: "books" }).click();
    await keys(page).click();
    await button(page, "Resume draft").click();
    await expect(editor).toHaveValue(mine);

    await button(dialog, "Save").click();
    const conflict = dialog.getByRole("region", { name: "Conflict" });
    await expect(conflict.getByRole("deletion")).toContainText([HTML]);
    await expect(button(dialog, "Save")).toBeDisabled();
    await checkPage(page, "data-conflict");
    await conflict.getByLabel("Replace version 2").check();
    await button(dialog, "Save").click();
    await expect(dialog).toBeHidden();
    const response = await fetch(cluster.url + path);
    expect(await response.text()).toBe(mine);
    expect(response.headers.get("seachange-expires-at-ms")).toBe(String(expiresMs));
  });

  await test.step("versions", async () => {
    await page.getByRole("link", { name: "Version 1" }).click();
    await expect(page.getByRole("insertion")).toHaveText(['"2": 2.50,']);
    await checkPage(page, "data-document");
  });

  await test.step("conditional deletion", async () => {
    await button(page, "Delete").click();
    await cluster.request("PUT", path, { title: "Changed" });
    await expect(page.locator("pre")).toContainText("Changed");
    await button(dialog, "Delete").click();
    await expect(dialog.getByRole("alert")).toContainText("was not deleted");
    await button(dialog, "Cancel").click();
    await button(page, "Delete").click();
    await button(dialog, "Delete").click();
    await expect(page.getByText("No document has this key")).toBeVisible();
  });

  await test.step("retry after a lost response", async () => {
    await open(page, cluster, "/data/documents/books");
    await page.route(/\/bulk$/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await button(page, "New document").click();
    await editor.fill('{"title": "Once"}');
    await button(dialog, "Create").click();
    await expect(dialog.getByRole("alert")).toContainText("The outcome is unknown");
    await button(dialog, "Create").click();
    await expect(dialog).toBeHidden();
    expect((await read(cluster, `${BOOKS}/documents`)).match(/Once/g)).toHaveLength(1);
  });
});

test("any key works, and files are only downloaded", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const dialog = page.getByRole("dialog");
  const ids = ["..", "-a/b %2F?#+'", HTML];
  const writes = ids.map((id) => ({ how: "create", id, document: { [HTML]: HTML } }));
  await cluster.request("POST", `${BOOKS}/bulk`, { writes });
  const file = { method: "PUT", headers: { "content-type": `text/html; a="${HTML}"` }, body: HTML };
  await fetch(`${cluster.url}${BOOKS}/documents/page`, file);

  await open(page, cluster, "/data/documents/books");
  await expect(page.getByRole("columnheader", { name: HTML })).toBeVisible();
  await checkPage(page, "data-keys");
  for (const id of ids) {
    await page.getByRole("link", { name: id, exact: true }).click();
    await expect(page.getByRole("heading", { level: 1 })).toHaveText(id);
    await button(page, "Edit").click();
    await dialog.getByLabel(/^Document/).fill('{"edited": 1.0}');
    await (id.startsWith("-") ? cluster.shell(await commandIn(dialog)) : button(dialog, "Save").click());
    await expect(page.locator("pre")).toContainText('"edited": 1.0');
    await page.keyboard.press("Escape");
    await page.getByRole("link", { name: "books" }).click();
  }

  await page.getByRole("link", { name: "page", exact: true }).click();
  await expect(button(page, "Edit")).toBeDisabled();
  await page.evaluate(() => {
    const create = URL.createObjectURL;
    URL.createObjectURL = (blob) => ((document.body.dataset.type = (blob as Blob).type), create(blob));
  });
  expect(await download(page, "Download")).toBe(HTML);
  await expect(page.locator("body")).toHaveAttribute("data-type", "application/octet-stream");
  await checkPage(page, "data-file");
});

test("tables are read-only, and a reader cannot write", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  await cluster.cli("app", "install", "apps/counter-wat");
  await cluster.shell(String.raw`printf '"\377+"' | seachange send counter count --bytes -`);
  await cluster.cli("app", "install", "apps/resources-2");
  await cluster.cli("send", "resources", "import", '[{"id":"db","kind":"database"}]');
  await cluster.cli("send", "resources", "attach", '{"id":"db"}', "--blob", "file=console/public/icon.svg");
  await cluster.request("PUT", `${BOOKS}/documents/dune`, {});
  await cluster.secure();
  await open(page, cluster, "/data/counter/counters", await cluster.token("reader"));

  await expect(page.getByText("Only the commands of the application counter")).toBeVisible();
  await page.getByRole("link", { name: "0xff2b" }).click();
  await expect(page.locator("pre")).toHaveText("1");
  await open(page, cluster, "/data/resources/files/row?key=db");
  expect(await download(page, "Download /file")).toContain("<svg");
  await expect(button(page, "Edit")).toHaveCount(0);
  await checkPage(page, "data-row");

  await open(page, cluster, "/data");
  await expectForbidden(button(page, "New collection"));
  await page.getByRole("link", { name: "books" }).click();
  await expectForbidden(button(page, "New document"));
  await keys(page).click();
  await expectForbidden(button(page, "Edit"));
  await expectForbidden(button(page, "Delete"));
  await expectForbidden(button(page, "Delete permanently"));

  await button(page, "Sign out").click();
  await open(page, cluster, "/data/documents/books", await cluster.token("gateway"));
  await expect(page.getByText("You lack the permission “read documents books”. An")).toBeVisible();
});

test("rows are filtered by a field and counted", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  await cluster.cli("app", "install", "apps/ledger-1");
  await cluster.shell(
    `(echo id,owner,balance; seq 10005 | sed 's/.*/k&,Ada,&/') | seachange send ledger open --file -`,
  );
  await open(page, cluster, "/data/ledger/accounts");
  await page.getByLabel("Field filter").fill('{"balance":{"$in":[7,9999]}}');
  await button(page, "Search").click();
  await expect(keys(page)).toHaveText(["k7"]);
  await button(page, "Count matches").click();
  await expect(page.getByText("2 matching rows")).toBeVisible();
  expect(await cluster.shell(await commandIn(page))).toContain("k9999");
  await checkPage(page, "data-filter");
});

test("an edit keeps only an explicit expiry time", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  await cluster.request("PUT", BOOKS, { expire_after_ms: 3_600_000 });
  for (const [id, query] of [
    ["ruled", ""],
    ["explicit", "?expires_at_ms=9000000000000"],
  ]) {
    await cluster.request("PUT", `${BOOKS}/documents/${id}${query}`, {});
    await open(page, cluster, `/data/documents/books/row?key=${id}`);
    await button(page, "Edit").click();
    await expect(page.getByLabel("Keep the expiry time")).toBeChecked({ checked: id === "explicit" });
    expect((await commandIn(page.getByRole("dialog"))).includes("--expires-at-ms")).toBe(id === "explicit");
    await page.keyboard.press("Escape");
  }
});

test("permanent deletion removes versions", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const dialog = page.getByRole("dialog");
  const path = `${BOOKS}/documents/dune`;
  const erase = (scope: Page | Locator) => button(scope, "Delete permanently");
  await cluster.request("PUT", BOOKS, { versions: 5 });
  await cluster.request("PUT", path, { title: "First" });
  await open(page, cluster, "/data/documents/books/row?key=dune");

  await test.step("a concurrent write requires a review", async () => {
    await erase(page).click();
    expect(await commandIn(dialog)).toMatch(/collection delete books dune --permanent --if-match/);
    await checkPage(page, "data-permanent-deletion");
    await cluster.request("PUT", path, { title: "Second" });
    await expect(erase(dialog)).toBeDisabled();
    await button(dialog, "Cancel").click();
    await erase(page).click();
    await erase(dialog).click();
    await expect(page.getByText("No versions are retained")).toBeVisible();
  });

  await test.step("only earlier versions remain", async () => {
    await cluster.request("PUT", path, { title: "Third" });
    await expect(page.locator("pre")).toContainText("Third");
    await cluster.request("DELETE", path);
    await expect(page.getByRole("link", { name: /^Version/ })).toBeVisible();
    await erase(page).click();
    await erase(dialog).click();
    await expect(page.getByText("No versions are retained")).toBeVisible();
    expect(await read(cluster, `${path}/versions`)).not.toContain("Third");
  });
});

test("edits show working collection commands", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const dialog = page.getByRole("dialog");
  const runShown = async (expected: RegExp) => {
    const command = await commandIn(dialog);
    expect(command).toMatch(expected);
    await cluster.shell(command);
    await page.keyboard.press("Escape");
  };
  await open(page, cluster, "/data");
  await button(page, "New collection").click();
  await dialog.getByLabel("Name").fill("books");
  await runShown(/collection rules books/);
  await page.getByRole("link", { name: "books" }).click();
  await button(page, "New document").click();
  await dialog.getByLabel("Id", { exact: true }).fill("..");
  await runShown(/collection put books .* --if-absent/);
  await keys(page).click();
  await button(page, "Delete").click();
  await runShown(/collection delete books .* --if-match/);
  expect(await read(cluster, `${BOOKS}/documents`)).not.toContain('".."');
});
