import type { Locator, Page } from "@playwright/test";
import { checkPage, expect, expectForbidden, HTML, open, test } from "./support";

/** Clicks an action's button, and confirms its dialog. */
async function act(page: Page, name: string, scope: Page | Locator = page): Promise<void> {
  await scope.getByRole("button", { name, exact: true }).click();
  await page.getByRole("dialog").locator("button[type=submit]").click();
  await expect(page.getByRole("dialog")).toHaveCount(0);
}

test("a migration is switched, reverted and finalized", async ({ page, startCluster }) => {
  const [blue, green] = await Promise.all([startCluster(), startCluster()]);
  const region = (name: string | RegExp): Locator => page.getByRole("region", { name });
  const [own, other] = [region(/^This cluster$/), region(/^Other cluster$/)];
  const documents = region(/^documents/);
  const put = (cluster: typeof blue, id: string, title: string): Promise<unknown> =>
    cluster.request("PUT", `/v1/collections/books/documents/${encodeURIComponent(id)}`, { title });
  const start = (...flags: string[]): Promise<string> =>
    green.cli("migrate", "start", "--from", blue.node().http, "--follow", ...flags);

  await open(page, green, "/migration");
  await expect(page.getByText("No migration involves another cluster")).toBeVisible();
  await checkPage(page, "migration-empty");

  await test.step("a row blocks the copy", async () => {
    await Promise.all([put(blue, "dune", "Dune"), put(blue, HTML, "Blue's"), put(green, HTML, "Green's")]);
    await blue.cli("topic", "create", "orders");
    await expect(start("--app", "documents")).rejects.toThrow(/a row cannot be imported/);
    await expect(documents).toContainText("onerror");
    await expect(other).toContainText("Serving");
    await checkPage(page, "migration-blocked");

    await documents.getByRole("button", { name: "Resynchronize" }).click();
    await page.getByLabel("Overwrite local rows").check();
    await page.getByRole("dialog").getByRole("button", { name: "Resynchronize" }).click();
    await expect(documents).toContainText("Their digests match");
  });

  await test.step("pause, as both clusters show it", async () => {
    await act(page, "Pause", documents);
    await put(blue, "emma", "Emma");
    await open(page, blue, "/migration");
    await expect(documents).toContainText("Paused");
    await expect(documents.getByRole("row", { name: /^books/ })).toContainText("2 of 3");
    await expect(own).toContainText("Serving");
    await expect(other).toContainText(/Standby.*Healthy/);
    await checkPage(page, "migration-source");
    await open(page, green, "/migration");
    // A dialog cannot be submitted after its action has become another one.
    await documents.getByRole("button", { name: "Resume" }).click();
    const id = /migration (\d+)/.exec(await page.getByRole("dialog").innerText())?.[1] ?? "";
    await green.request("POST", `/v1/migrations/${id}`, { paused: false });
    await expect(page.getByRole("dialog").getByRole("alert")).toContainText("changed after you opened");
    await page.keyboard.press("Escape");
    await act(page, "Pause", documents);
    await act(page, "Resume", documents);
    await expect(documents.getByRole("row", { name: /^books/ })).toContainText("3 of 3");
  });

  await test.step("abort a migration of topics", async () => {
    await start("--topics");
    await expect(region(/^Kafka topics/).getByRole("row", { name: "orders" })).toBeVisible();
    await act(page, "Abort", region(/^Kafka topics/));
    await expect(region(/^Kafka topics/)).toContainText("Aborted");
    await expect(page.getByRole("alert")).toHaveCount(0);
    await checkPage(page, "migration-aborted");
  });

  const switchHere = async (button: string): Promise<void> => {
    await page.getByRole("button", { name: button }).click();
    await expect(page.getByText("The switch would be refused")).toBeVisible();
    await expect(page.getByRole("button", { name: "Switch", exact: true })).toBeDisabled();
    await page.getByLabel("Leave behind orders").check();
    await expect(page.getByText("The switch would be accepted")).toBeVisible();
  };

  await test.step("switch", async () => {
    await switchHere("Switch to this cluster…");
    await checkPage(page, "migration-review");
    await green.shell(await page.getByRole("group", { name: "CLI equivalent" }).innerText());
    await act(page, "Switch");
    await expect(own).toContainText("Serving");
    await expect(other).toContainText("Forwarding");
    await expect(documents).toContainText(/Following.*Reverse migration/);
    await checkPage(page, "migration-switched");
  });

  await test.step("revert", async () => {
    await page.getByRole("button", { name: "Revert…" }).click();
    // The aborted migration left a copy of the topic here, which is not replicated back.
    await page.getByLabel("Leave behind orders").check();
    await act(page, "Revert");
    await expect(own).toContainText("Forwarding");
    await expect(documents).toContainText(/Following.*into this cluster/);
    // This cluster forwards requests for changes, but the page shows its own.
    await page.getByRole("link", { name: /^Takeover/ }).click();
    await expect(page.getByRole("table", { name: "Events" })).toContainText(/revert/i);
    await checkPage(page, "migration-reverted");
    // The Changes page shows the successor's takeover, whose id means nothing in this cluster.
    await open(page, green, "/changes?kind=takeover");
    await page.getByRole("link", { name: /^Take over/ }).click();
    await expect(region("Details").getByRole("link")).toHaveAttribute("href", "#/migration");
    await open(page, green, "/migration");
  });

  await test.step("switch again, and finalize", async () => {
    await switchHere("Switch back to this cluster…");
    await act(page, "Switch");
    await act(page, "Finalize");
    await expect(page.getByRole("heading", { name: "The takeover is finalized" })).toBeVisible();
    await expect(documents).toHaveCount(0);
    await blue.node().kill();
    await expect(other).toContainText("Unreachable");
  });
});

test("a reader cannot control a migration", async ({ page, startCluster }) => {
  const [blue, green] = await Promise.all([startCluster(), startCluster()]);
  await blue.request("PUT", "/v1/collections/books/documents/dune", {});
  await green.cli("migrate", "start", "--from", blue.node().http, "--app", "documents", "--follow");
  await green.secure();
  await open(page, green, "/migration", await green.token("reader"));
  for (const name of ["Pause", "Limit rate", "Resynchronize", "Abort", "Switch to this cluster…"]) {
    await expectForbidden(page.getByRole("button", { name }));
  }
  await green.cli("migrate", "switch", "--from", blue.node().http);
  for (const name of ["Revert…", "Finalize"]) {
    await expectForbidden(page.getByRole("button", { name }));
  }
});
