"""Tests how both libraries batch commands, through a proxy in front of one node. It uses the sources in clients/."""

import http.client
import json
import os
import subprocess
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.server import ThreadingHTTPServer
from pathlib import Path
from unittest.mock import patch

from faulty_proxy import HOP_HEADERS, PAGE, Handler
from harness import APPS, BINARY, Cluster
from harness.polling import until

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path.insert(0, str(ROOT / "clients/python"))

from seachange_client import Client, Failed, OutcomeUnknown, Refused, batcher  # noqa: E402

LARGE = 2**53 + 1


class Proxy(ThreadingHTTPServer):
    request_queue_size = 256


class BatchFaults(Handler):
    """Serves /CLIENT/FAULTS/v1/..., and lists the client's commands at /CLIENT/FAULTS/sent as [sequence, count].

    Faults of batches: `reject` does not forward, `lose` replaces the response, `cut` breaks it in its second line, and
    `short` ends it after the first. Faults of single commands: `deny` removes the token, and `expire` reports an
    expired session. A command named `stall` waits for /CLIENT/FAULTS/release.
    """

    def do_GET(self):
        _, client, faults, path = self.path.split("/", 3)
        sent, released = self.server.clients.setdefault(client, ([], threading.Event()))
        if path == "release":
            released.set()
        if path in ("sent", "release"):
            return self.respond(200, json.dumps(sorted(sent)).encode())
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        headers = {name.lower(): value for name, value in self.headers.items() if name.lower() not in HOP_HEADERS}
        is_batch, is_single = path.endswith("/commands"), "/commands/" in path
        if is_batch or is_single:
            sent.append([int(headers["seachange-sequence"]), body.count(b"\n") if is_batch else 1])
        if "/commands/stall" in path:
            released.wait()
        if is_batch and "reject" in faults:
            return self.respond(413, PAGE)
        if is_single and "deny" in faults:
            del headers["authorization"]
        if is_single and "expire" in faults:
            return self.respond(410, b'{"type":"/v1/errors/session_expired","code":"session_expired"}')
        with closing(http.client.HTTPConnection(self.server.node)) as connection:
            connection.request(self.command, f"/{path}", body, headers)
            response = connection.getresponse()
            body = response.read()
        if is_batch and "lose" in faults:
            return self.respond(502, PAGE)
        if is_batch and "short" in faults:
            body = body.splitlines(keepends=True)[0]
        self.respond(response.status, body, cut=body.index(b"\n") + 9 if is_batch and "cut" in faults else None)

    do_POST = do_GET


class Batching(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cluster = cls.enterClassContext(Cluster())
        cluster.start("a")
        cluster.run("app", "install", APPS / "ledger-1")
        cluster.run("access", "bootstrap", "--data", "a", "--write", "admin.token")
        cluster.token_file = cluster.directory / "admin.token"
        cluster.run("role", "set", "opener", "--grant", "send ledger open", "--grant", "send ledger absent")
        cls.tokens = []
        for file in ["first.token", "second.token"]:
            cluster.run("token", "create", "till", "--role", "opener", "--write", file)
            cls.tokens.append((cluster.directory / file).read_text())
        cluster.run("access", "require")
        proxy = cls.enterClassContext(Proxy(("127.0.0.1", 0), BatchFaults))
        proxy.node, proxy.clients = cluster.addresses("http"), {}
        threading.Thread(target=proxy.serve_forever, args=[0.05], daemon=True).start()
        cls.addClassCleanup(proxy.shutdown)
        cls.proxy = f"http://127.0.0.1:{proxy.server_port}"

    def connect(self, faults="none", **options):
        self.name = f"{self._testMethodName[-40:]}-{faults}"
        options = {"token": self.tokens[0], "timeout": 300} | options
        self.client = self.enterContext(Client(f"{self.proxy}/{self.name}/{faults}", **options))

    def open(self, number):
        """Returns a call that the ledger refuses if it is applied twice."""
        return self.call("open", {"id": f"{self.name}-{number}", **self.account(number)})

    def account(self, number):
        return {"owner": "é\n\u2028", "balance": LARGE + number}

    def call(self, command, payload, application="ledger", **options):
        return lambda: self.client.app(application).send(command, payload, **options)

    def together(self, *calls):
        """Holds the queue until each call has entered it or finished. Returns the results and errors."""
        session, futures = self.client._session, []

        def have_arrived():
            queued = len(session._current._queue) if session._current else 0
            return queued + sum(future.done() for future in futures) == len(futures)

        with patch.multiple(batcher, REQUESTS_MAX=0, QUEUE_SECONDS_MAX=300), ThreadPoolExecutor(len(calls)) as pool:
            for call in calls:
                futures.append(pool.submit(call))
                until("the call to be queued", have_arrived, interval=0.001)
            with session._current._lock:
                session._current._flush()
        return [future.exception() or future.result() for future in futures]

    def check(self, sent):
        self.assertEqual(self.together(*map(self.open, range(3))), list(map(self.account, range(3))))
        self.assertEqual(self.client.get("/sent"), sent)

    def test_concurrent_commands_share_a_request(self):
        self.connect()
        self.check([[1, 3]])

    def test_lone_command_is_not_queued(self):
        self.connect()
        with patch.object(batcher, "QUEUE_SECONDS_MAX", 3600):
            for number in range(2 * batcher.REQUESTS_MAX):
                self.assertEqual(self.open(number)(), self.account(number))

    def test_errors_match_single_commands(self):
        def outcomes(name, batching):
            self.connect(name, batching=batching)
            failing = [self.call("absent", {}), self.call("transfer", {}), self.call("open", {}, version=9)]
            unfit = [self.call('"', {}), self.call("open", b"\n"), self.call("open", {}, version=-1)]
            *errors, account = self.together(self.call("open", {}), *failing, *unfit, self.open(0))
            self.assertEqual((type(errors[0]), account), (Refused, self.account(0)))
            self.assertEqual(max(count for _, count in self.client.get("/sent")), 5 if batching else 1)
            return [(type(error), str(error), getattr(error, "problem", {}) | {"index": 0}) for error in errors]

        self.assertEqual(outcomes("on", True), outcomes("off", False))

    def test_unfinished_commands_are_resent_singly(self):
        for fault, resent in [("reject", [[1, 1]]), ("lose", [[1, 1]]), ("cut", []), ("short", [])]:
            self.connect(fault)
            self.check([*resent, [1, 3], [2, 1], [3, 1]])

    def test_error_says_whether_batch_applied(self):
        for faults, kind in [("lose-deny", OutcomeUnknown), ("reject-deny", Failed)]:
            self.connect(faults)
            self.assertEqual(list(map(type, self.together(self.open(0), self.open(1)))), [kind] * 2)
        self.connect("expire")
        # A session does not always store `permission_denied`, so the second attempt may have been applied.
        stored, denied = self.together(self.call("absent", {}), self.call("transfer", {}))
        self.assertEqual((type(stored), stored.code, type(denied)), (Failed, "unknown_command", OutcomeUnknown))

    def test_tokens_and_applications_stay_apart(self):
        local = threading.local()
        self.connect(token=lambda: getattr(local, "token", self.tokens[0]))

        def with_other_token():
            local.token = self.tokens[1]
            return self.open(1)()

        self.together(self.open(0), with_other_token, self.call("open", {}, "other"), self.open(2))
        self.assertEqual(self.client.get("/sent"), [[1, 2], [3, 1], [4, 1]])

    def test_rate_limit_disables_batches(self):
        self.cluster.run("settings", "set", "principal-requests", 100000)
        self.addCleanup(self.cluster.run, "settings", "set", "principal-requests", 0)
        self.connect()
        self.check([[1, 1], [2, 1], [3, 1]])

    def test_stalled_requests_block_nothing(self):
        self.connect()
        pool = self.enterContext(ThreadPoolExecutor(batcher.REQUESTS_MAX))
        self.addCleanup(self.client.get, "/release")
        for _ in range(batcher.REQUESTS_MAX):
            pool.submit(self.call("stall", {}))
        until("the requests to stall", lambda: len(self.client.get("/sent")) == batcher.REQUESTS_MAX)
        self.assertEqual(self.open(0)(), self.account(0))

    def test_interrupted_sender_releases_its_batch(self):
        self.connect()
        with patch("seachange_client.transport.Response.line", side_effect=KeyboardInterrupt):
            account, error = self.together(self.open(0), self.open(1))
        self.assertEqual((account, type(error)), (self.account(0), KeyboardInterrupt))

    def test_typescript(self):
        cli = [BINARY, "--at", self.cluster.addresses("http"), "--token-file", str(self.cluster.token_file)]
        fixture = json.dumps({"proxy": self.proxy, "tokens": self.tokens, "cli": cli})
        command = [ROOT / "console/node_modules/.bin/tsx", "--test", "--test-reporter=spec", "--test-timeout=240000"]
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.cluster.directory), "SEACHANGE_FIXTURE": fixture}
        subprocess.run([*command, HERE / "typescript/batching.test.mts"], env=environment, check=True)
