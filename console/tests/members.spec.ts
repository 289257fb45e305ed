import type { Locator, Page } from "@playwright/test";
import { checkPage, expect, expectForbidden, HTML, open, test } from "./support";

function rowOf(page: Page, zone: string): Locator {
  return page.getByRole("table", { name: "Members", exact: true }).getByRole("row", { name: zone });
}

/** Opens the dialog of an operation on the member in `zone`. */
async function begin(page: Page, zone: string, operation: string): Promise<Locator> {
  await page.getByRole("link", { name: "Members", exact: true }).first().click();
  await rowOf(page, zone).getByRole("link").click();
  await page.getByRole("button", { name: operation, exact: true }).click();
  return page.getByRole("dialog");
}

async function submit(dialog: Locator): Promise<void> {
  await dialog.locator("button[type=submit]").click();
  await expect(dialog).toHaveCount(0);
}

test("members are added, drained, replaced and removed", async ({ page, startCluster }) => {
  const cluster = await startCluster(3);
  await open(page, cluster.node("b"), "/members");
  await expect(rowOf(page, "zone-b")).toContainText("serves this console");
  // Only the leader knows this, and the console's node is a follower.
  await expect(rowOf(page, "zone-c")).toContainText("Caught up");

  await test.step("add", async () => {
    await page.getByRole("button", { name: "Add member" }).click();
    await page.getByLabel("Name").fill(HTML);
    await expect(page.getByText("starting with a letter")).toBeVisible();
    await page.getByLabel("Name").fill("d");
    await page.getByLabel("Zone").fill(HTML);
    await expect(page.getByText("Use an odd number of voters")).toBeVisible();
    await page.getByLabel("Role").selectOption("learner");
    await expect(page.getByRole("group", { name: "CLI equivalent" })).toContainText(
      `--learner --join=${cluster.node("a").peer}`,
    );
    await cluster.addNode("d", "--learner", "--zone", `zone-d${HTML}`);
    await expect(page.getByRole("list", { name: "Progress" })).toContainText("Ready as a learner: done");
    await checkPage(page, "members-add");
  });

  await test.step("transfer leadership and drain", async () => {
    await submit(await begin(page, "zone-b", "Make leader"));
    const drain = await begin(page, "zone-b", "Drain");
    await expect(drain).toContainText("This member serves the console");
    await expect(drain).toContainText("While it is stoppedTolerates no failure");
    await submit(drain);
    await expect(page.getByText("Drained", { exact: true })).toBeVisible();
    await checkPage(page, "member");
    await submit(await begin(page, "zone-b", "End drain"));
  });

  await test.step("replace", async () => {
    const dialog = await begin(page, "zone-c", "Replace");
    await expect(dialog).toContainText("This cannot be undone");
    await expect(dialog.getByRole("listitem")).toContainText([
      /BeforeTolerates 1 failure/,
      /DuringTolerates 1 failure/,
      /AfterTolerates 1 failure/,
    ]);
    await dialog.getByLabel("Reason").fill(HTML);
    await checkPage(page, "members-replace");
    await submit(dialog);
    await expect(rowOf(page, "zone-d")).toContainText(/Voter|Leader/);
    await expect(rowOf(page, "zone-c")).toHaveCount(0);
    const changes = page.getByRole("table", { name: "Membership changes" });
    await expect(changes.getByRole("link").first()).toHaveAttribute("href", /#\/changes\/\d+$/);
    await checkPage(page, "members");
  });

  await test.step("demote, promote and remove", async () => {
    const demote = await begin(page, "zone-d", "Demote");
    await expect(demote).toContainText("The cluster would reject this change");
    await expect(demote.getByRole("button", { name: "Demote" })).toBeDisabled();
    await demote.getByLabel("Accept the lower fault tolerance").check();
    await submit(demote);
    await expect(rowOf(page, "zone-d")).toContainText("Learner");

    const drain = await begin(page, "zone-b", "Drain");
    await expect(drain).toContainText("would not form a quorum");
    await submit(drain);
    await submit(await begin(page, "zone-b", "End drain"));

    const promote = await begin(page, "zone-d", "Promote");
    await cluster.shell(`${await promote.getByRole("group", { name: "CLI equivalent" }).innerText()} --dry-run`);
    await submit(promote);
    await expect(rowOf(page, "zone-d")).toContainText("Voter");

    const remove = await begin(page, "zone-d", "Remove");
    await remove.getByLabel("Accept the lower fault tolerance").check();
    await submit(remove);
    await expect(rowOf(page, "zone-d")).toHaveCount(0);
  });

  await test.step("reader", async () => {
    await cluster.secure();
    const token = await cluster.token("reader");
    await page.reload();
    await open(page, cluster.node("b"), "/members/1", token);
    for (const name of ["Make leader", "Drain", "Demote", "Replace", "Remove"]) {
      await expectForbidden(page.getByRole("button", { name }));
    }
  });

  await test.step("lost quorum", async () => {
    await cluster.node("a").kill();
    await open(page, cluster.node("b"), "/members");
    await expect(page.getByRole("region", { name: "Restoring the quorum" })).toContainText("--destroyed=a");
    await expect(page.getByRole("button", { name: "Add member" })).toBeDisabled();
    await checkPage(page, "members-no-quorum");
  });
});

test("standbys show their lag", async ({ page, startCluster }) => {
  const cluster = await startCluster(1);
  const standby = await cluster.addNode("west", "--standby", "--zone", `west${HTML}`);
  await open(page, cluster.node("a"), "/members");
  await expect(rowOf(page, "west")).toContainText("Standby");
  const row = page.getByRole("table", { name: "Standbys" }).getByRole("row", { name: "west" });
  await expect(row).toContainText(/\d\.\d sYes/);
  await cluster.cli("settings", "set", "standby-lag-max-ms", "2s");
  await standby.kill();
  await expect(row).toContainText("Unreachable");
  await expect(page.getByText("Service is suspended, because")).toBeVisible();
  await checkPage(page, "members-standbys");
});

test("spares and critical zones are shown", async ({ page, startCluster }) => {
  const cluster = await startCluster(1);
  await cluster.cli("settings", "set", "voters", "2");
  await cluster.addNode("second", "--zone", `north${HTML}`);
  await open(page, cluster.node("a"), "/members");
  await expect(rowOf(page, "second")).toContainText("Voter");
  await cluster.addNode("third", "--zone", `north${HTML}`);
  await expect(rowOf(page, "third")).toContainText("ReadySpare");
  await open(page, cluster.node("a"), "/");
  await expect(page.getByText(`Depends on zone north${HTML} and zone zone-a`)).toBeVisible();
});
