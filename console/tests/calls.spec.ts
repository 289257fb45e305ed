import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { dirname } from "node:path";
import { checkPage, expect, HTML, open, test } from "./support";

test("calls are listed, retried and cancelled", async ({ page, startCluster }, info) => {
  // `/busy` asks for a delay that is longer than the test.
  let isBusy = true;
  const receiver = createServer((request, response) => {
    response.writeHead(request.url === "/busy" && isBusy ? 503 : 200, { "retry-after": "3600" }).end(HTML);
  });
  await once(receiver.listen(0, "127.0.0.1").unref(), "listening");
  const endpoints = info.outputPath("endpoints.toml");
  const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`;
  mkdirSync(dirname(endpoints), { recursive: true });
  writeFileSync(endpoints, `[receiver]\nurl = "${url}"\napplications = ["caller"]\n`);
  const cluster = await startCluster(1, "--endpoints-file", endpoints);
  await cluster.cli("app", "install", "apps/caller-wat");
  const call = (key: string, path: string, then: string): Promise<unknown> =>
    cluster.request("POST", "/v1/apps/caller/commands/call", [key, { endpoint: "receiver", path, then }]);
  await call("waiting", "/busy", "record");
  await call("broken", "/", "trap");
  const perform = async (verb: string, key: string): Promise<void> => {
    await page.getByRole("button", { name: `${verb} call ${key}` }).click();
    await page
      .getByRole("dialog")
      .getByRole("button", { name: `${verb} call`, exact: true })
      .click();
    await expect(page.getByRole("row", { name: key })).toHaveCount(0);
  };

  await open(page, cluster, "/applications/caller");
  await page.getByRole("link", { name: "Calls", exact: true }).click();
  await expect(page.getByText("responded with status 503")).toBeVisible();
  await expect(page.getByText("application_trapped")).toBeVisible();
  await checkPage(page, "applications-calls");
  isBusy = false;
  await perform("Retry", "waiting");

  await cluster.cli("call", "pause");
  await page.getByRole("link", { name: "Failed calls" }).click();
  await expect(page.getByText("All calls are paused")).toBeVisible();
  await perform("Cancel", "broken");
  await expect(page.getByText("No failed calls")).toBeVisible();
  receiver.close();
});
