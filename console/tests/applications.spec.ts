import { mkdirSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Locator, Page } from "@playwright/test";
import { checkPage, expect, expectForbidden, HTML, open, test } from "./support";
import { ROOT } from "../../testing/harness/typescript/process";

const BIG = "9007199254740993";

/** Returns a module whose command `set` stores its payload as a timer, with the payload itself as the key. */
function alarmModule(): Buffer {
  const sized = (bytes: number[]): number[] => [bytes.length, ...bytes];
  const name = (text: string): number[] => sized([...Buffer.from(text)]);
  const section = (id: number, ...items: number[][]): number[] => [id, ...sized([items.length, ...items.flat()])];
  const body = (...code: number[]): number[] => sized([0, ...code, end]);
  const [i32, i64, constant, local, add, subtract, call, end] = [0x7f, 0x7e, 0x41, 0x20, 0x6a, 0x6b, 0x10, 0x0b];
  // The payload follows the command's name and version, which have 7 bytes.
  const payload = [local, 0, constant, 7, add, local, 1, constant, 7, subtract];
  const emptyReply = [0x42, 0x81, 0x80, 0x80, 0x80, 0x80, 0x04];
  const exported = ["abi_version", "buffer", "apply", "query", "migrate"];
  const types = [
    [0x60, ...sized(Array(6).fill(i32)), 0],
    [0x60, 0, 1, i32],
    [0x60, 1, i32, 1, i32],
    [0x60, 2, i32, i32, 1, i64],
  ];
  return Buffer.from([
    ...Buffer.from("\0asm\x01\0\0\0"),
    ...section(1, ...types),
    ...section(2, [...name("app_1"), ...name("put"), 0, 0]),
    ...section(3, [1], [2], [3], [3], [3]),
    ...section(5, [0, 2]),
    ...section(7, [...name("memory"), 2, 0], ...exported.map((text, position) => [...name(text), 0, position + 1])),
    ...section(
      10,
      body(constant, 1),
      body(constant, 0x80, 0x08),
      body(constant, 0, constant, 7, ...payload, ...payload, call, 0, ...emptyReply),
      body(...emptyReply),
      body(...emptyReply),
    ),
    ...section(11, [0, constant, 0, end, ...name("/timers")]),
  ]);
}

const ALARM_MANIFEST = `\ufeffapplication = "alarm"
version = 1
about = "${HTML}"
module = "target/alarm.wasm"
config = { big = ${BIG}, float = 1.0, markup = "${HTML}" }

[[commands]]
name = "set"
versions = [2]
upcasts = [{ from = 1, to = 2, program = """
. # ${HTML}
""" }]
schemas = [{ version = 2, file = "./schemas/set.json" }]

[[commands]]
name = "tick"
internal = true
`.replaceAll("\n", "\r\n");

const SET_SCHEMA = `{
  "type": "object",
  "required": ["at_ms", "command", "payload"],
  "properties": {
    "at_ms": {"type": "integer", "minimum": 1},
    "command": {"enum": ["ring", "tick"], "description": "${HTML}"},
    "payload": {"$ref": "#/$defs/note"}
  },
  "$defs": {"note": {"type": "object", "required": ["id"], "properties": {
    "id": {"type": "integer", "maximum": ${BIG}},
    "loud": {"type": "boolean"},
    "tags": {"type": "array", "items": {"type": "string"}},
    "next": {"anyOf": [{"$ref": "#/$defs/note"}, {"type": "null"}]}
  }}}
}`;

function writeFiles(directory: string, files: Record<string, string | Buffer>): string {
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), content);
  }
  return directory;
}

function button(page: Page | Locator, name: string): Locator {
  return page.getByRole("button", { name, exact: true });
}

async function choose(page: Page, paths: string | string[]): Promise<void> {
  const chooser = page.waitForEvent("filechooser");
  await button(page, Array.isArray(paths) ? "Choose files" : "Choose directory").click();
  await (await chooser).setFiles(paths);
}

async function drop(page: Page, directory: string): Promise<void> {
  const { x = 0, y = 0 } = (await page.getByRole("group", { name: "Package" }).boundingBox()) ?? {};
  const browser = await page.context().newCDPSession(page);
  const data = { items: [], files: [directory], dragOperationsMask: 1 };
  for (const type of ["dragEnter", "dragOver", "drop"] as const) {
    await browser.send("Input.dispatchDragEvent", { type, x: x + 20, y: y + 20, data });
  }
}

/** Performs an action through its dialog, and returns the CLI equivalent that the dialog showed. */
async function perform(page: Page, label: string, submitLabel: string): Promise<string> {
  await button(page, label).click();
  const dialog = page.getByRole("dialog");
  const command = await dialog.getByRole("group", { name: "CLI equivalent" }).innerText();
  await button(dialog, submitLabel).click();
  await expect(dialog).toHaveCount(0, { timeout: 60_000 });
  return command;
}

test("ledger is upgraded from a package and receives commands", { tag: "@smoke" }, async ({ page, startCluster }) => {
  const cluster = await startCluster();
  await cluster.cli("app", "install", "apps/ledger-1");
  await open(page, cluster, "/applications");
  await button(page, "Upgrade ledger").click();

  await test.step("invalid packages", async () => {
    const manifest = 'application = "ledger"\nversion = 2\nmodule = "a.wasm"\n';
    const packages = writeFiles(join(cluster.directory, "packages"), {
      "encoding/manifest.toml": Buffer.from(`\ufeff${manifest}`, "utf16le"),
      "large/manifest.toml": manifest,
      "large/a.wasm": "",
      "missing/manifest.toml": manifest,
      "syntax/manifest.toml": `${manifest}=`,
      "target/ignored/manifest.toml": manifest,
      "unknown/manifest.toml": `${manifest}commands = 5`,
      "unknown/a.wasm": "\0asm",
    });
    truncateSync(join(packages, "large/a.wasm"), 9 << 20);
    await choose(page, packages);
    const errors = { encoding: "UTF-16", large: "limit", syntax: "Line 4", unknown: "line 4: ", missing: "a.wasm" };
    for (const [directory, error] of Object.entries(errors)) {
      await page.getByLabel("Package directory").selectOption({ label: `packages/${directory}` });
      await expect(page.getByRole("alert")).toContainText(error);
    }
    await expect(page.getByRole("option", { name: "target" })).toHaveCount(0);
    await choose(
      page,
      ["manifest.toml", "counter.wasm"].map((name) => join(ROOT, "apps/counter-wat", name)),
    );
    await expect(page.getByRole("alert")).toContainText("counter, not of ledger");
  });

  await test.step("upgrade", async () => {
    await choose(page, join(ROOT, "apps/ledger-2"));
    await expect(page.getByRole("list", { name: "Changed declarations" })).toHaveText("Changed table accounts");
    await page.getByLabel("Confirmation deadline").fill("soon");
    await expect(button(page, "Upgrade to version 2")).toBeDisabled();
    await page.getByLabel("Confirmation deadline").fill("1h 30m");
    await page.getByLabel("Refusal limit").fill("7");
    await page.getByLabel("Revert on a trap").uncheck();
    await expect(page.getByText("The plan would be accepted")).toBeVisible();
    await checkPage(page, "applications-upgrade");
    const command = await perform(page, "Upgrade to version 2", "Upgrade");
    expect(command).toContain("./ledger-2 --no-revert-on-trap --confirm-within 1h30m --refusals-max 7");
    await expect(page).toHaveURL(/#\/changes\/\d+$/);
    const id = page.url().split("/").at(-1);
    // The CLI recognizes an identical version, and waits for its change instead of planning another.
    expect(await cluster.shell(`cd apps; ${command}`)).toContain(`change revert ${id}`);
    const change = await cluster.request("GET", `/v1/changes/${id}`);
    expect(change).toMatchObject({ refusals_max: 7, confirm_by_ms: expect.any(Number) });
    expect(change).not.toMatchObject({ reverts_on_trap: true });

    await cluster.cli("change", "revert", `${id}`);
    await open(page, cluster, "/applications/ledger");
    const revert = page.getByRole("row", { name: "Reverted to version 1" });
    await expect(revert.getByRole("link")).toHaveAttribute("href", `#/changes/${id}`);
    await checkPage(page, "applications-versions");
  });

  await test.step("commands and queries without a schema", async () => {
    await page.getByRole("link", { name: "Send a request" }).click();
    const latest = page.getByRole("log").getByRole("region").first();
    await perform(page, "Send command", "Send");
    await expect(latest).toContainText("Refused");
    await button(page, "Add the missing field “id”").click();
    await expect(page.getByLabel("Payload")).toHaveValue(/"id"/);

    // The node applies the command, but the browser loses the response.
    await page.route(/commands\/open/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await page.getByLabel("Payload").fill(`{"id": "ada", "owner": "${HTML}", "balance": ${BIG}}`);
    await perform(page, "Send command", "Send");
    await expect(latest).toContainText("Outcome unknown");
    await button(page, "Retry safely").click();
    await expect(latest).toContainText(/index \d+Applied/);

    await page.getByLabel("Command or query").selectOption("total");
    await button(page, "Run query").click();
    await expect(latest).toContainText(`"balance": ${BIG}`);
    await checkPage(page, "applications-send");

    await cluster.request("PUT", "/v1/streams/ledger.transfers/consumers/mail", { offset: 0 });
    await page.getByRole("link", { name: "Usage" }).click();
    await expect(page.getByRole("row", { name: "open" }).getByRole("cell").nth(3)).toHaveText("2");
    await expect(page.getByRole("table", { name: "Consumers" })).toContainText("mail");
    await checkPage(page, "applications-usage");
  });
});

test("application with schemas, programs and timers is installed and operated", async ({ page, startCluster }) => {
  const cluster = await startCluster();
  const directory = writeFiles(join(cluster.directory, "alarm"), {
    "manifest.toml": ALARM_MANIFEST,
    "schemas/set.json": SET_SCHEMA,
    "target/alarm.wasm": alarmModule(),
  });

  await test.step("installation", async () => {
    await open(page, cluster, "/applications");
    await button(page, "Install application").click();
    await expect(button(page, "Choose directory")).toBeEnabled();
    await drop(page, directory);
    await expect(page.getByText("will be installed first")).toBeVisible();
    await checkPage(page, "applications-install");
    await perform(page, "Install version 1", "Install");
    // The CLI would fail if its manifest or module differed from those that the console sent.
    expect(await cluster.cli("app", "install", directory)).toMatch(/already/);
    await open(page, cluster, "/applications/alarm/manifest");
    await expect(page.getByRole("region", { name: "Configuration" })).toContainText(BIG);
    await expect(page.getByRole("row", { name: "tick" })).toContainText("Internal");
    await checkPage(page, "applications-manifest");
    await page.getByLabel("Show").selectOption("Raw JSON");
    await expect(page.getByRole("region", { name: "Manifest as JSON" })).toContainText('"float": 1.0');
    await page.goBack();
  });

  await test.step("form", async () => {
    await page.getByRole("link", { name: "set", exact: true }).click();
    await page.getByLabel("at_ms").fill("1");
    await page.getByLabel("command", { exact: true }).selectOption("ring");
    await page.getByLabel("id (integer)").fill("9007199254740994");
    await expect(button(page, "Send command")).toBeDisabled();
    await page.getByLabel("id (integer)").fill(BIG);
    await page.getByLabel("loud").selectOption("false");
    await button(page, "Set tags").click();
    await button(page, "Add item to tags").click();
    await page.getByRole("textbox", { name: "tags 1" }).fill(HTML);
    await button(page, "JSON").click();
    await button(page, "Form").click();
    const payload = `{"at_ms":1,"command":"ring","payload":{"id":${BIG},"loud":false,"tags":["${HTML}"]}}`;
    expect(await perform(page, "Send command", "Send")).toContain(`--payload-version 2 '${payload}'`);
    await expect(page.getByRole("log")).toContainText("Applied");
    await checkPage(page, "applications-form");
  });

  await test.step("timers", async () => {
    const set = (at_ms: number, payload: unknown): Promise<unknown> =>
      cluster.request("POST", "/v1/apps/alarm/commands/set?version=2", { at_ms, command: "ring", payload });
    await Promise.all([set(2, "second"), ...Array.from({ length: 26 }, (_, number) => set(4e12, number))]);
    await page.getByRole("link", { name: "Pending timers" }).click();
    await expect(page.getByRole("row")).toHaveCount(1 + 25);
    await checkPage(page, "applications-timers");
    await button(page, "Next page").click();
    await expect(page.getByRole("row")).toHaveCount(1 + 3);

    await page.getByRole("link", { name: "Failed timers" }).click();
    const attempts = page.getByRole("row", { name: "unknown_command" }).locator("td:nth-child(4)");
    await expect(attempts).toHaveText(["1", "1"]);
    await perform(page, "Retry all", "Retry all timers");
    await expect(attempts).toHaveText(["2", "2"]);
    await checkPage(page, "applications-failed-timers");
    await perform(page, 'Cancel timer {"at_ms":2,"command":"ring","payload":"second"}', "Cancel timer");
    await expect(attempts).toHaveCount(1);

    // The test's module never refuses a payload.
    const rows = [{ key: "late", document: { code: "malformed", reason: `missing field ${HTML}` } }];
    await page.route("**/timers/failed?*", (route) => route.fulfill({ json: { rows } }));
    await expect(page.getByRole("table", { name: "Failed timers" })).toContainText(`missing field ${HTML}`);
    await page.unroute("**/timers/failed?*");
  });

  await test.step("reader", async () => {
    await cluster.secure();
    await open(page, cluster, "/applications/alarm/timers/failed", await cluster.token("reader"));
    for (const name of ["Upgrade", "Retry all", "Cancel all", /^Retry timer/, /^Cancel timer/]) {
      await expectForbidden(page.getByRole("button", { name }));
    }
    await open(page, cluster, "/applications/alarm/send");
    await expectForbidden(button(page, "Send command"));
    await open(page, cluster, "/applications/alarm/upgrade");
    await expectForbidden(button(page, "Choose directory"));
    await open(page, cluster, "/applications");
    await expectForbidden(button(page, "Install application"));
    await checkPage(page, "applications");
  });
});
