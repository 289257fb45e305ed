import type { Schemas } from "../src/api/types";
import { checkPage, expect, HTML, open, test } from "./support";
import { canvasText, recordCanvasText } from "./support/canvas";
import { writeEcho } from "./support/echo";

/** Returns the history of a member with 50 commands per second, `cpu` percent of a core, and an election at half time. */
function historyOf(minutes: number, cpu: number): Schemas["NodeHistory"] {
  const readings = Array.from({ length: minutes * 6 + 1 }, (_, step) => ({
    uptime_ms: step * 10_000,
    term: minutes * 6 - step > 180 ? 1 : 2,
    commands: step * 500,
    command_failures: 0,
    requests: step * 100,
    errors: 0,
    latency_counts: [step * 90, step * 100],
    resources: { cpu_ms: step * 100 * cpu, memory_bytes: (100 + step) * 2 ** 20, disk_free_bytes: cpu * 2 ** 30 },
  }));
  return { uptime_ms: minutes * 60_000, latency_bounds_seconds: [0.001, 0.01], readings };
}

test("charts open with the last hour", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const chart = (name: string) => page.getByRole("region", { name });
  await open(page, cluster, "/members");
  await page.getByRole("link", { name: "a", exact: true }).click();
  await expect(chart("Resident memory")).toContainText(/a [\d.]+ MiB/);
  await checkPage(page, "activity-member");

  const members = [
    { node: 1, name: "a", history: historyOf(60, 25) },
    { node: 2, name: "b", history: historyOf(20, 40) },
    { node: 3, name: "c", missing: "unsupported" },
  ];
  await page.route("**/v1/activity/history*", (route) => route.fulfill({ json: { time_ms: Date.now(), members } }));
  await open(page, cluster);
  await page.reload();
  await expect(chart("CPU")).toContainText("a 25%b 40%c –");
  await expect(page.getByText("Member c runs an earlier release")).toBeVisible();
  const election = page.getByRole("img", { name: /Throughput.*Election, term 2/ });
  await election.hover();
  await expect(chart("Throughput")).toContainText("Commands 50Requests 10");
  await checkPage(page, "activity-hour");
  await page.getByLabel("Period").selectOption("Last 5 minutes");
  await expect(election).toHaveCount(0);
});

test("commands show their failures and log lines", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  await cluster.cli("app", "install", writeEcho(test.info().outputPath("echo")));
  for (const [command, body] of [
    ["say", HTML],
    ["say", "long ".repeat(500)],
    ["crash", "last words"],
    ["typo", ""],
  ]) {
    await fetch(`${cluster.url}/v1/apps/echo/commands/${command}`, { method: "POST", body: JSON.stringify(body) });
  }
  await open(page, cluster, "/applications/echo/activity");
  const rows = (name: string) => page.getByRole("table", { name }).locator("tbody tr");
  await expect(rows("Commands")).toHaveText(["Undeclared101––", /^crash101.*s$/, /^say200.*s$/]);
  await expect(rows("Log lines")).toContainText(["unknown_command", "application_trapped", "last words", "…", HTML]);
  await checkPage(page, "activity-commands");
  await page.getByRole("link", { name: "crash" }).click();
  await expect(rows("Log lines")).toHaveCount(2);
  await page.getByLabel("Only failures").click();
  await expect(rows("Log lines")).toHaveText([/application_trapped/]);

  await cluster.secure();
  await cluster.cli("role", "set", "clerk", "--grant", "read echo logs");
  await page.reload();
  await open(page, cluster, "/applications/echo/activity", await cluster.token("clerk"));
  await expect(page.getByText("You may not read this application’s log lines")).toBeVisible();
  await expect(rows("Commands")).toHaveCount(3);
});

test("close switches share one label", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  await cluster.cli("app", "install", writeEcho(test.info().outputPath("echo")));
  const list = (await (await fetch(`${cluster.url}/v1/changes/all`)).json()) as Schemas["AnyChangeList"];
  const changes = [55, 6, 5, 4, 3, 2, 1].map((minutesAgo, position) => {
    const index = 1001 + position;
    const history = [{ ...list.changes[0]?.history[0], index, time_ms: Date.now() - minutesAgo * 60_000 }];
    return { ...list.changes[0], id: index, kind: "upgrade", switch_index: index, history };
  });
  const members = [{ node: 1, name: "a", history: historyOf(60, 25) }];
  await page.route("**/v1/changes/all", (route) => route.fulfill({ json: { ...list, changes } }));
  await page.route("**/v1/activity/history*", (route) => route.fulfill({ json: { time_ms: Date.now(), members } }));
  await recordCanvasText(page);
  await open(page, cluster);
  const chart = page.getByRole("img", { name: /Throughput.*Switch at 1,001.*Switch at 1,007/ });
  await expect(chart).toBeVisible();
  await checkPage(page, "activity-switches");

  const labels = (await canvasText(chart)).filter(({ text }) => /switch|election|events/i.test(text));
  labels.sort((a, b) => a.left - b.left);
  expect(labels.filter(({ left }, position) => left < (labels[position - 1]?.right ?? 0))).toEqual([]);
  expect(labels.map(({ text }) => text).join("|")).toMatch(/^Switch[^|]*\|Election[^|]*\|6 switches$/);
  await expect(chart).toHaveAttribute("title", /\d Switch at 1,004$/m);

  await page.setViewportSize({ width: 1920, height: 800 });
  await expect.poll(async () => (await canvasText(chart)).map(({ text }) => text)).toContain("Election, term 2");
});
