import type { Schemas } from "../src/api/types";
import { checkPage, expect, HTML, open, test } from "./support";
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
