import { checkPage, expect, open, test } from "./support";

test("overview survives failures of nodes and of the quorum", async ({ page, startCluster }) => {
  const cluster = await startCluster(3);
  const [a, b, c] = [cluster.node("a"), cluster.node("b"), cluster.node("c")];
  await cluster.cli("members", "transfer-leadership", "a");
  await open(page, c);
  const tolerance = page.getByRole("group", { name: "Fault tolerance" });
  const rowOf = (zone: string) => page.getByRole("table", { name: "Members" }).getByRole("row", { name: zone });
  await expect(tolerance).toContainText("Tolerates 1 failure");
  await expect(rowOf("zone-a")).toContainText("Leader");
  await expect(page.getByText("Collecting data")).toHaveCount(0);
  await checkPage(page, "overview");

  await test.step("killed leader", async () => {
    await a.kill();
    await expect(rowOf("zone-a")).toContainText("Unreachable");
    await expect(page.getByRole("group", { name: "Leader" })).toContainText(/Leader[bc]Term/);
    await expect(tolerance).toContainText("Tolerates no failure");
    await expect(tolerance).toContainText("2 of 3 voters ready");
    await expect(page.getByRole("region", { name: "Health findings" })).toContainText("member_unreachable");
    await expect(page.getByRole("img", { name: /Throughput.*Election/ })).toBeVisible();
  });

  await test.step("lost quorum", async () => {
    await b.kill();
    await page.reload();
    await expect(page.getByRole("alert").filter({ hasText: "The quorum is lost" })).toBeVisible();
    await expect(tolerance).toContainText("No quorum");
    await expect(page.getByText("Member b did not respond, so its history")).toBeVisible();
    await checkPage(page, "overview-no-quorum");
  });

  await test.step("restart of the console's node", async () => {
    await c.kill();
    await expect(page.getByRole("alert").filter({ hasText: "Reconnecting" })).toBeVisible();
    await Promise.all([a.start(), b.start(), c.start()]);
    await expect(tolerance).toContainText("Tolerates 1 failure");
    await expect(page.getByRole("alert")).toHaveCount(0);
  });
});
