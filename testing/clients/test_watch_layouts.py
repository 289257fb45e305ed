"""Runs the watches of generated Python and TypeScript clients through upgrades, on current and on released nodes."""

import json
import shutil
import subprocess
import sys
import unittest

from harness import APPS, BINARY, Cluster
from harness.cluster import ROOT

RELEASES = {"0.2.0": ROOT / "target/releases/15550a6/seachange", "0.4.0": ROOT / "target/releases/bd3e794/seachange"}
UNAVAILABLE = ["unknown_table", "layout_unavailable"]

# Each program prints the documents of a watch, and then its error.
PYTHON = """
import json, sys
import generated
from seachange_client import Client, Failed

client = getattr(generated, sys.argv[2].title() + "Client")(Client(sys.argv[1]))
try:
    for change in getattr(client.tables, sys.argv[3]).watch():
        if change.kind == "put":
            print(json.dumps(change.document), flush=True)
except Failed as error:
    print(json.dumps([error.code, error.problem.get("reason")]))
"""
TYPESCRIPT = """
import { Client } from "seachange-client";
import * as generated from "./generated.ts";

const [at, app, table] = process.argv.slice(2);
const client = new generated[`${app[0].toUpperCase()}${app.slice(1)}Client`](new Client(at));
try {
  for await (const change of client.tables[table].watch()) {
    if (change.kind === "put") console.log(JSON.stringify(change.document));
  }
} catch (error) {
  console.log(JSON.stringify([error.code, error.problem.reason]));
}
"""


class Watches(unittest.TestCase):
    def start(self, binary=BINARY):
        self.cluster = self.enterContext(Cluster())
        self.cluster.start("a", binary=str(binary))
        self.cluster.run("app", "install", APPS / "ledger-1")
        self.open("a")

    def open(self, name):
        self.cluster.run("send", "ledger", "open", json.dumps({"id": name, "owner": "A B", "balance": 5}))

    def upgrade(self, app):
        self.cluster.run("app", "upgrade", app, APPS / f"{app}-2")
        return json.loads(self.cluster.run("app", "show", app, "--json"))["reversible"]

    def watch(self, app, version, table):
        """Starts a watch in each language, and returns a function that returns their next output."""
        project = self.cluster.directory / f"{app}-{version}"
        if not project.exists():
            (project / "node_modules").mkdir(parents=True)
            for language, extension, library in [
                ("python", "py", "library"),
                ("typescript", "ts", "node_modules/seachange-client"),
            ]:
                files = ["--out", project / f"generated.{extension}", "--library", project / library]
                self.cluster.run("app", "client", APPS / f"{app}-{version}", "--lang", language, *files)
            shutil.move(project / "library/seachange_client", project)
            (project / "package.json").write_text('{"type": "module"}')
            (project / "watch.py").write_text(PYTHON)
            (project / "watch.js").write_text(TYPESCRIPT)
        outputs = []
        for program in [[sys.executable, "watch.py"], ["node", "watch.js"]]:
            command = [*program, self.cluster.addresses("http"), app, table]
            process = self.enterContext(subprocess.Popen(command, cwd=project, stdout=subprocess.PIPE))
            self.addCleanup(process.kill)
            outputs.append(process.stdout)

        def following():
            python, typescript = (json.loads(output.readline()) for output in outputs)
            self.assertEqual(python, typescript)
            return python

        return following

    def check_move(self):
        self.cluster.run("app", "install", APPS / "resources-1")
        self.cluster.run("send", "resources", "import", '[{"id": "a", "kind": "server", "properties": {"zone": "x"}}]')
        self.upgrade("resources")
        self.assertEqual(self.watch("resources", 1, "resources")(), UNAVAILABLE)
        self.assertEqual(self.watch("resources", 2, "resources")()["kind"], "server")

    def test_watch_survives_a_revert(self):
        self.start()
        old = self.watch("ledger", 1, "accounts")
        account = old()
        change = self.upgrade("ledger")
        self.open("b")
        self.assertEqual(old(), account)
        new = self.watch("ledger", 2, "accounts")
        self.assertNotIn(account, [new(), new()])
        self.cluster.run("change", "revert", change)
        self.open("c")
        self.assertEqual([old(), new()], [account, UNAVAILABLE])

    def test_finalization_ends_the_old_watch(self):
        self.start()
        change = self.upgrade("ledger")
        old = self.watch("ledger", 1, "accounts")
        self.assertEqual(old()["balance"], 5)
        self.cluster.run("change", "finalize", change)
        self.open("b")
        self.assertEqual(old(), UNAVAILABLE)
        self.check_move()

    def check_release(self, release):
        if not RELEASES[release].exists():
            self.skipTest(f"release {release} is missing: run `cargo xtask releases`")
        self.start(RELEASES[release])
        old = self.watch("ledger", 1, "accounts")
        self.assertEqual(old()["balance"], 5)
        self.upgrade("ledger")
        self.open("b")
        self.assertEqual(old(), UNAVAILABLE)
        self.assertIn("amount", self.watch("ledger", 2, "accounts")()["balance"])
        self.check_move()

    def test_client_checks_layout_on_0_2_0(self):
        self.check_release("0.2.0")

    def test_client_checks_layout_on_0_4_0(self):
        self.check_release("0.4.0")
