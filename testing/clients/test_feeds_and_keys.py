"""Tests shared feeds and string keys of both libraries in clients/, on current and released nodes, and in Chromium."""

import json
import os
import shutil
import subprocess
import sys
import threading
import unittest
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from itertools import islice
from pathlib import Path
from unittest.mock import patch

from harness import APPS, BINARY, Cluster
from harness.polling import until

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path.insert(0, str(ROOT / "clients/python"))

from seachange_client import Client, Failed, Refused, session, shared  # noqa: E402

RELEASES = {"0.3.0": ROOT / "target/releases/aa32723/seachange", "0.4.0": ROOT / "target/releases/bd3e794/seachange"}
BROWSERS = ["chromium-headless-shell", "chromium", "chromium-browser"]


class Pages(SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


class Node(unittest.TestCase):
    """A node with the ledger, and the URLs of two page servers, of which the node allows the first."""

    release = None

    @classmethod
    def setUpClass(cls):
        cls.pages = []
        for _ in range(2):
            handler = partial(Pages, directory=ROOT / "clients/typescript")
            server = cls.enterClassContext(ThreadingHTTPServer(("127.0.0.1", 0), handler))
            threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
            cls.addClassCleanup(server.shutdown)
            cls.pages.append(f"http://127.0.0.1:{server.server_port}")
        binary = RELEASES.get(cls.release, Path(BINARY))
        if not binary.exists():
            raise unittest.SkipTest(f"release {cls.release} is missing: run `cargo xtask releases`")
        cls.cluster = cls.enterClassContext(Cluster(str(binary)))
        cls.cluster.start("a", *([] if cls.release else ["--allowed-origins", cls.pages[0]]))
        cls.cluster.run("app", "install", APPS / "ledger-1")
        cls.at = cls.cluster.addresses("http")

    def setUp(self):
        self.client = self.enterContext(Client(self.at, timeout=120))
        self.ledger = self.client.app("ledger")
        self.name = self._testMethodName

    def open(self, suffix, owner="é\n", **options):
        return self.ledger.send("open", {"id": f"{self.name}{suffix}", "owner": owner, "balance": 5}, **options)

    def watch(self, suffix):
        """Returns a watch that has delivered its rows."""
        changes = self.ledger.table("accounts", version=1).watch(prefix=f"{self.name}{suffix}")
        self.addCleanup(changes.close)
        next(change for change in changes if change.kind == "complete")
        return (change.key.removeprefix(self.name) for change in changes if change.kind == "put")

    def await_connections(self, expected):
        def count():
            self.client.close()
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{self.at}/metrics") as page:
                line = next(line for line in page if line.startswith(b'seachange_connections{protocol="http"}'))
            return int(line.split()[1]) - 1

        until(f"{expected} connections", lambda: count() == expected)

    def check_watches(self, connections):
        watches = []
        for number in range(7):
            watches.append(self.watch(f"-{number}"))
            self.open(f"-0-{number}")
        events = self.enterContext(closing(self.client.stream("ledger.transfers").events(follow=True)))
        self.ledger.send("transfer", {"from": f"{self.name}-0-0", "to": f"{self.name}-0-1", "amount": 1})
        next(events)
        self.await_connections(connections)
        self.assertEqual(list(islice(watches[0], 8)), [f"-0-{number}" for number in [*range(7), 0]])
        with self.assertRaises(Failed) as raised:
            next(self.ledger.table("absent").watch())
        self.assertEqual(raised.exception.code, "unknown_table")
        for number in range(1, 7):
            self.open(f"-{number}")
            self.assertEqual(next(watches[number]), f"-{number}")
        self.doCleanups()
        self.await_connections(0)

    def run_node(self, file):
        fixture = {"at": self.at, "release": self.release, "pages": self.pages, "binary": self.cluster.binary}
        environment = os.environ | {"HOME": str(self.cluster.directory), "SEACHANGE_FIXTURE": json.dumps(fixture)}
        command = ["node", "--test", "--test-reporter=spec", "--test-timeout=240000", HERE / "typescript" / file]
        subprocess.run(command, cwd=self.cluster.directory, env=environment, check=True)

    def run_browser(self):
        if "CHROMIUM" not in os.environ and not any(map(shutil.which, BROWSERS)):
            self.skipTest("Chromium was not found: install Debian's package chromium-headless-shell")
        self.run_node("browser.test.mts")


class Current(Node):
    def test_watches_share_a_connection(self):
        self.check_watches(connections=1)

    def test_slow_reader_blocks_no_other(self):
        self.enterContext(patch.object(shared, "UNREAD_BYTES_MAX", 1000))
        slow, fast = self.watch("-"), self.watch("-")
        names = [f"-{number}" for number in range(30)]
        for name in names:
            self.open(name)
            self.assertEqual(next(fast), name)
        (group,) = self.client._cluster._transport._groups
        self.assertLess(len(group.members[0]._unread), 2000)
        self.assertEqual(list(islice(slow, len(names))), names)

    def test_stream_limit_survives_reconnection(self):
        self.open("a"), self.open("b")
        transfer = partial(self.ledger.send, "transfer", {"from": f"{self.name}a", "to": f"{self.name}b", "amount": 1})
        stream = self.client.stream("ledger.transfers")
        start = len(list(stream.events()))
        events, witness = stream.events(start=start, follow=True, limit=3), stream.events(start=start, follow=True)
        self.addCleanup(witness.close)
        transfer(), next(events), next(witness)
        transfer(), next(witness), self.watch("-")
        transfer(), transfer(), transfer()
        self.assertEqual([event.offset - start for event in events], [1, 2])

    def test_watches_survive_a_restart(self):
        watches = [self.watch("-"), self.watch("-")]
        self.cluster.stop("a", kill=True)
        self.cluster.start("a", "--allowed-origins", self.pages[0])
        self.open("-a")
        self.assertEqual(list(map(next, watches)), ["-a"] * 2)

    def test_rejected_feed_uses_its_own_connection(self):
        path = "/v1/streams/ledger.transfers?follow=true"
        body = json.dumps({"feeds": [{"path": path}] * shared.FEEDS_MAX}).encode()
        statuses = []
        while 503 not in statuses:
            request = urllib.request.Request(f"http://{self.at}/v1/feeds", body, {"content-type": "application/json"})
            lines = self.enterContext(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request))
            heads = (line["status"] for line in map(json.loads, lines) if "status" in line)
            statuses = list(islice(heads, shared.FEEDS_MAX))
            self.assertLessEqual(set(statuses), {200, 503})
        watch = self.watch("-")
        self.open("-a")
        self.assertEqual(next(watch), "-a")
        self.run_node("overloaded.test.mts")

    def test_commits_leave_one_idle_connection(self):
        consumer = self.client.stream("ledger.transfers").consumer("idle")
        for _ in range(5):
            consumer.commit(0)
        self.assertEqual([len(idle) for idle in self.client._cluster._transport._idle.values()], [1])

    def test_repeated_responses_are_marked(self):
        repeats = []
        options = {"on_repeat": lambda: repeats.append(True)}
        for count in range(2):
            self.assertEqual(self.open("", key='py "1"', **options)["balance"], 5)
            self.assertEqual(len(repeats), count)
        with self.assertRaises(Failed) as raised:
            self.open("other", key='py "1"')
        reused = raised.exception
        self.assertEqual((reused.problem["reason"], reused.repeated), ("idempotency_key_reused", False))
        books = self.client.collection("books")
        self.assertEqual(books.create(1, key="py-2"), books.create(1, key="py-2", **options))
        self.assertEqual(len(repeats), 2)
        for kind, write in [(Refused, partial(self.open, "")), (Failed, partial(books.put, "a", 1, if_match="x"))]:
            for is_repeat in [False, True]:
                with self.assertRaises(kind) as raised:
                    write(key=f"py-{kind.__name__}")
                self.assertEqual(raised.exception.repeated, is_repeat)
        for key in ["", "é", "a\r\nb: c", "x" * 256]:
            self.assertRaises(ValueError, self.open, "", key=key)

    def test_waiting_for_the_window_is_not_timed(self):
        # Each write advances the clock by a third of the timeout while the others wait.
        now, entered = [0.0], threading.Semaphore(0)
        real = session.Session._enter

        def enter(*arguments):
            entered.release()
            return real(*arguments)

        def write(_, deadline):
            if not now[0]:
                for _ in range(8):
                    entered.acquire()
            now[0] += 40
            return deadline > now[0]

        self.open("")
        writes = self.client._session
        writes._result_at = 0
        with patch.object(session, "time") as clock, patch.object(session, "WINDOW", 1):
            clock.monotonic = lambda: now[0]
            with patch.object(session.Session, "_enter", enter), ThreadPoolExecutor(8) as pool:
                self.assertEqual(list(pool.map(writes._in_window, [write] * 8)), [True] * 8)

    def test_typescript(self):
        self.run_node("feeds.test.mts")

    def test_chromium(self):
        self.run_browser()


class Release040(Node):
    release = "0.4.0"

    def test_watches_use_own_connections(self):
        self.check_watches(connections=8)

    def test_key_is_applied_once(self):
        self.assertEqual(self.open("", key="py"), self.open("", key="py"))

    def test_typescript(self):
        self.run_node("feeds.test.mts")

    def test_chromium(self):
        self.run_browser()


class Release030(Node):
    release = "0.3.0"

    def test_ignored_key_is_rejected(self):
        self.assertRaises(Failed, self.open, "", key="py")
        payload = json.dumps({"id": self.name, "owner": "", "balance": 1})
        command = [BINARY, "send", "ledger", "open", payload, "--idempotency-key", "cli", "--at", self.at]
        sent = subprocess.run(command, env={"HOME": str(self.cluster.directory)}, capture_output=True, text=True)
        self.assertIn("level 4", sent.stderr)
        self.assertIsNone(self.ledger.table("accounts").get(self.name))
