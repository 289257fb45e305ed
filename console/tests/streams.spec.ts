import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";

import type { Locator, Page } from "@playwright/test";

import { checkPage, expect, expectForbidden, HTML, open, test } from "./support";
import type { Cluster } from "./support/cluster";

const BIG = "9007199254740993";

/** Produces one record for each line. A line is `KEY|VALUE`, and an empty key or value is null. */
function produce(cluster: Cluster, topic: string, lines: string[], ...flags: string[]): void {
  const args = ["-b", cluster.node().kafka, "-P", "-t", topic, "-p", "0", "-K", "|", "-Z", "-z", "zstd", ...flags];
  execFileSync("kcat", args, { input: Buffer.from(`${lines.join("\n")}\n`, "latin1") });
}

function orders(count: number): string[] {
  return Array.from({ length: count }, (_, id) => `user-${id % 97}|{"order":${id},"item":"book","cents":${id * 7}}`);
}

function button(within: Page | Locator, name: string): Locator {
  return within.getByRole("button", { name, exact: true });
}

test("a topic can be tailed, searched and paged", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const position = page.getByRole("group", { name: "Position" });
  await open(page, cluster, "/streams");
  await button(page, "Create topic").click();
  await page.getByLabel("Name", { exact: true }).fill("orders");
  await page.getByLabel("Partitions").fill("3");
  await button(page.getByRole("dialog"), "Create topic").click();
  await expect(page.getByText("No records yet")).toBeVisible();

  produce(cluster, "orders", orders(10_000));
  produce(cluster, "orders", [`${HTML}|{"id":${BIG},"note":"${HTML}"}`, "|\xff\x01ok", "gone|"], "-H", `h${HTML}`);
  await expect(position).toContainText("Offsets 9,953 to 10,002");
  await expect(position).toContainText(/9,\d{3} records skipped/);
  await expect(page.getByText("Tombstone")).toBeVisible();
  await expect(page.getByText("ff 01 6f 6b")).toBeVisible();

  // Expanding a record pauses the tail, and the URL restores the view.
  await button(page, "Offset 10,000").click();
  produce(cluster, "orders", orders(1));
  await page.reload();
  await expect(position).toContainText("PausedOffsets 9,953 to 10,002");
  await expect(page.getByRole("group", { name: "Value" })).toContainText(`"id": ${BIG}`);
  await expect(page.getByRole("group", { name: "Headers" })).toContainText("onerror");
  await checkPage(page, "streams-records");
  await button(page, "Older").click();
  await expect(position).toContainText("Offsets 9,903 to 9,952");
  const command = await page.getByRole("group", { name: "CLI equivalent" }).innerText();
  expect(await cluster.shell(command)).toMatch(/^9903\t(.*\n){49}9952\t.*\n$/);

  await page.getByLabel("Offset", { exact: true }).fill("120");
  await button(page, "Seek").click();
  await expect(position).toContainText("Offsets 120 to 169");
  await button(page, "Newer").click();
  await expect(position).toContainText("Offsets 170 to 219");
  await page.getByLabel("Seek by").selectOption("Time");
  await page.getByLabel("Local time").fill("2001-01-01T00:00");
  await button(page, "Seek").click();
  await expect(position).toContainText("Offsets 0 to 49, from 2001-01-01");
  await button(page, "Resume").click();
  await expect(position).toContainText("LiveOffsets 9,954 to 10,003");
  await page.getByLabel("Partition", { exact: true }).selectOption("1");
  await expect(page.getByText("No records yet")).toBeVisible();
  await page.getByRole("link", { name: "Partitions and configuration" }).click();
  await expect(page.getByRole("row", { name: /Partition 0/ })).toContainText("10,004");
  await checkPage(page, "streams-partitions");

  // This member commits the offset 10,004, and then stops reading.
  const settings = [`client.id=${HTML}`, "auto.offset.reset=earliest", "auto.commit.interval.ms=50"];
  const args = ["-b", cluster.node().kafka, "-q", "-G", HTML, ...settings.flatMap((one) => ["-X", one]), "orders"];
  const member = spawn("kcat", args, { stdio: "ignore" });
  const exited = once(member, "close");
  try {
    await expect.poll(() => cluster.cli("group", "list", "--json")).toContain('"offset":10004');
  } finally {
    member.kill("SIGKILL");
    await exited;
  }
  produce(cluster, "orders", orders(1234));
  await page.getByRole("link", { name: "Consumer groups" }).click();
  await expect(page.getByRole("row", { name: /Stable/ })).toContainText("1,234");
  await page.getByRole("link", { name: HTML }).click();
  await expect(page.getByRole("table", { name: "Members" })).toContainText(HTML);
  await expect(page.getByRole("group", { name: "Total lag" })).toContainText("1,234");
  await checkPage(page, "streams-group");

  await open(page, cluster, "/streams/topic/orders");
  await button(page, "Delete topic").click();
  await page.getByLabel("Type the topic's name").fill("orders");
  await button(page.getByRole("dialog"), "Delete topic").click();
  await expect(page.getByRole("link", { name: "audit" })).toBeVisible();
  await expect(page.getByRole("link", { name: "orders" })).toHaveCount(0);
});

test("a group can be reset and deleted", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  await cluster.cli("topic", "create", "orders");
  produce(cluster, "orders", orders(50));
  await cluster.cli("group", "reset", "billing", "--topic", "orders", "--to", "latest");
  await open(page, cluster, "/streams/groups");
  await page.getByRole("link", { name: "billing" }).click();
  await button(page, "Reset offsets").click();
  await page.getByLabel("New position").fill("8");
  await checkPage(page, "streams-group-reset");
  await button(page.getByRole("dialog"), "Reset offsets").click();
  await expect(page.getByRole("group", { name: "Total lag" })).toContainText("42");
  await button(page, "Delete group").click();
  await button(page.getByRole("dialog"), "Delete group").click();
  await expect.poll(() => cluster.cli("group", "list")).not.toContain("billing");
});

test("a stream can be trimmed, but not by a reader", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const stream = "/streams/stream/ledger.transfers";
  await cluster.cli("app", "install", "apps/ledger-1");
  await cluster.request("POST", "/v1/topics/profiles", { configs: { "cleanup.policy": "compact" } });
  for (const id of [HTML, "bob"]) {
    await cluster.request("POST", "/v1/apps/ledger/commands/open", { id, owner: "Ada", balance: 100 });
  }
  for (let amount = 1; amount <= 5; amount++) {
    await cluster.request("POST", "/v1/apps/ledger/commands/transfer", { from: HTML, to: "bob", amount });
  }
  await cluster.request("PUT", "/v1/streams/ledger.transfers/consumers/mail", { offset: 1 });

  await open(page, cluster, `${stream}?from=0`);
  await expect(page.getByRole("table", { name: "Events" })).toContainText(HTML);
  await button(page, "Trim").click();
  await page.getByLabel("First offset to retain").fill("2");
  await button(page.getByRole("dialog"), "Trim").click();
  await expect(page.getByText("Offset 0 has been trimmed")).toBeVisible();
  await button(page, "Oldest").click();
  await expect(page.getByRole("group", { name: "Position" })).toContainText("Offsets 2 to 4");

  await page.getByRole("link", { name: "Consumers" }).click();
  const mail = page.getByRole("row", { name: /mail/ });
  await expect(mail).toContainText("1 trimmed unread 3");
  await checkPage(page, "streams-consumers");
  await mail.getByRole("button", { name: "Reset" }).click();
  await page.getByLabel("Offset of the next event").fill("4");
  await button(page.getByRole("dialog"), "Reset").click();
  await expect(mail.getByRole("link", { name: "4", exact: true })).toBeVisible();

  await page.goto("about:blank");
  await cluster.secure();
  await open(page, cluster, `${stream}/consumers`, await cluster.token("reader"));
  await expectForbidden(button(page, "Trim"));
  await expectForbidden(mail.getByRole("button", { name: "Reset" }));
  await open(page, cluster, "/streams/topic/profiles");
  await expectForbidden(button(page, "Delete topic"));
  await open(page, cluster, "/streams/stream/audit");
  await expect(page.getByRole("alert")).toContainText("permission_denied");
  await open(page, cluster, "/streams");
  await expectForbidden(button(page, "Create topic"));
  await expect(page.getByRole("row", { name: /ledger.transfers/ })).toContainText("2 to 4");
  await checkPage(page, "streams-list");
  await page.getByRole("link", { name: "Consumer groups" }).click();
  await expect(mail).toContainText("Named consumer");
  await checkPage(page, "streams-groups");
});

test("a search covers all partitions within its limits", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  await cluster.cli("topic", "create", "orders", "--partitions", "4");
  produce(cluster, "orders", ["oldest|needle", ...orders(100_100)]);
  produce(cluster, "orders", [`NEEDLE|${HTML}`, "binary|\xffneedle"], "-p", "1");
  produce(cluster, "orders", ["gone|"], "-p", "2", "-H", "trace=needle");
  await open(page, cluster, "/streams/topic/orders/search");
  const progress = page.getByRole("group", { name: "Progress" });
  const search = async (text: string) => {
    await page.getByLabel("Contains").fill(text);
    await button(page, "Search").click();
  };

  // The request for the third partition gets no response.
  await page.route("**/partitions/2/records*", () => undefined);
  await search("Needle");
  await expect(progress).toContainText("from 2 of 4 partitions");
  await button(page, "Cancel").click();
  await expect(progress).toContainText("Cancelled2 matches in 1,002 records");
  await page.unroute("**/partitions/2/records*");

  await search("Needle");
  await expect(progress).toContainText(
    /Limit reached3 matches in 100,000 records .* 4 of 4 partitions. Up to 104 more/,
  );
  await button(page, "Offset 0").last().click();
  await expect(page.getByRole("group", { name: "Value" })).toContainText(HTML);
  await checkPage(page, "streams-search");
  await button(page, "Continue").click();
  await expect(progress).toContainText("Complete4 matches in 100,104 records");

  await page.getByLabel("Search in").selectOption("Key");
  await search("user");
  await button(page, "Next matches").click();
  await expect(progress).toContainText("200 matches in 203 records");
  await expect(button(page, "Offset 100,000")).toBeVisible();
  await expect(button(page, "Offset 100,001")).toHaveCount(0);
});

test("a search highlights why records match", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  await cluster.cli("topic", "create", "orders", "--partitions", "2");
  const long = "lorem ipsum ".repeat(500);
  const utf8 = (text: string) => Buffer.from(text).toString("latin1");
  produce(cluster, "orders", [
    `deep|${long}Needle${HTML}${long}`,
    `${long}NEEDLE|in the key`,
    `binary|\xff${long}\x01needle`,
    `escaped|{"note":"${long}caf\\u00e9 n\\u0065edle"}`,
    // The lowercase form of İ is longer, and each emoji has two code units.
    utf8(`unicode|${"İ😀".repeat(200)}😀 needle ${"😀".repeat(200)}`),
    "needle-1|needle-2",
  ]);
  produce(cluster, "orders", ["gone|"], "-p", "1", "-H", "other=1", "-H", `trace=${long}needle`);
  produce(cluster, "orders", ["named|1"], "-p", "1", "-H", "x-needle=1");
  await open(page, cluster, "/streams/topic/orders/search");
  await page.getByLabel("Contains").fill("needle");
  await button(page, "Search").click();
  await expect(page.getByRole("group", { name: "Progress" })).toContainText("Complete8 matches");
  const marks = page.locator("mark");
  expect((await marks.allTextContents()).sort()).toEqual(["NEEDLE", "Needle", ...Array<string>(7).fill("needle")]);
  const excerpts = (text: string) => page.getByRole("row").filter({ hasText: text }).locator(".record-excerpt");
  await expect(excerpts("deep")).toHaveText(/^Value ….*Needle<img src=x.*…$/);
  await expect(excerpts("in the key")).toHaveText(/^Key ….*NEEDLE$/);
  await expect(excerpts("escaped")).toContainText("café needle");
  await expect(excerpts("unicode")).toHaveText(/^Value …[İ😀]+ needle 😀+…$/u);
  await expect(excerpts("needle-1")).toHaveText(["Key needle-1", "Value needle-2"]);
  await expect(excerpts("Tombstone")).toHaveText(/^Header trace ….*needle$/);
  await expect(excerpts("named")).toHaveText("Header name x-needle");
  await page.setViewportSize({ width: 1100, height: 1200 });
  for (const mark of await marks.all()) {
    await expect(mark).toBeInViewport({ ratio: 0.99 });
  }
  await checkPage(page, "streams-excerpts");

  await page.getByLabel("Search in").selectOption("Value");
  await button(page, "Search").click();
  await expect(excerpts("needle-1")).toHaveText(["Value needle-2"]);
  await page.getByLabel("Contains").fill(HTML);
  await button(page, "Search").click();
  await expect(marks).toHaveText([HTML]);
});
