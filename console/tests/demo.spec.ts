import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "./support";
import { chooseUpgrade, perform, withDemo } from "./support/demo";

const PREFIX = "/tools/seachange";

test("visitor upgrades and reverts behind a gateway and a path prefix", async ({ page }) => {
  const exitCode = await withDemo(async ({ consoleUrl, packagePath }) => {
    const outside: string[] = [];
    const proxy = createServer((incoming, outgoing) => {
      const { url = "", method, headers } = incoming;
      if (!url.startsWith(`${PREFIX}/`)) {
        outside.push(url);
        outgoing.writeHead(404).end();
        return;
      }
      const target = { host: "127.0.0.1", port: new URL(consoleUrl).port, path: url.slice(PREFIX.length) };
      const forwarded = request({ ...target, method, headers }, (response) =>
        response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
      );
      incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    try {
      await page.goto(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}${PREFIX}/`);
      await expect(page.getByRole("heading", { name: "Overview" })).toBeVisible();
      await chooseUpgrade(page, packagePath);
      await perform(page, "Upgrade to version 2");
      await expect(page.getByRole("group", { name: "Version 2" })).toContainText("Active");
      await perform(page, "Revert");
      await expect(page.getByRole("list", { name: "Stages" })).toContainText("Reverted");
      expect(outside).toEqual([]);
    } finally {
      proxy.close();
      proxy.closeAllConnections();
    }
  });
  // The demo verifies every acknowledged transfer before it exits.
  expect(exitCode).toBe(0);
});
