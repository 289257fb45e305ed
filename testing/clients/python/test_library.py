"""Tests of the Python library and the generated clients. ../test_clients.py runs them."""

import json
import os
import signal
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path

import ledger_single
from ledger import LedgerClient
from seachange_client import Client, Failed, File, IdempotencyKey, OutcomeUnknown, Refused, Unavailable
from seachange_client.addresses import parse_addresses
from seachange_client.cluster import _probe_doublings
from seachange_client.session import WINDOW

FIXTURE = json.loads(os.environ["SEACHANGE_FIXTURE"])
NODES = list(FIXTURE["processes"])
PROXY = FIXTURE["proxy"]
CERTIFICATES = Path(FIXTURE["certificates"])
CA = str(CERTIFICATES / "ca.crt")
TOKEN = Path(FIXTURE["token_file"]).read_text()
LARGE = 2**53 + 1


class Case(unittest.TestCase):
    def setUp(self):
        self.client = self.connect(NODES, ca_file=CA)
        self.ledger = LedgerClient(self.client)
        self.name = "py-" + self._testMethodName.replace("_", "-")[5:]

    def connect(self, at, **options):
        return self.enterContext(Client(at, token=TOKEN, **options))

    def through(self, fault, **options):
        return self.connect(f"{PROXY}/{fault}", **options)

    def accounts(self):
        """Opens two accounts, and returns a transfer of one cent between them."""
        for suffix, balance in [("a", LARGE), ("b", 0)]:
            self.ledger.open({"id": f"{self.name}/{suffix}", "owner": self.name, "balance": balance})
        return {"from": f"{self.name}/a", "to": f"{self.name}/b", "amount": 1}

    def transferred(self):
        return LARGE - self.ledger.tables.accounts.get(f"{self.name}/a")["balance"]

    def stream_end(self):
        return sum(1 for _ in self.ledger.streams.transfers.events())

    def fails(self, kind, code, call, *arguments, **options):
        with self.assertRaises(kind) as raised:
            call(*arguments, **options)
        self.assertEqual(raised.exception.code, code, raised.exception)


class Operations(Case):
    def test_commands_keep_integers_exact(self):
        transfer = self.accounts()
        self.assertEqual(self.ledger.transfer(transfer | {"amount": LARGE}), {"from": 0, "to": LARGE})
        self.fails(Refused, "insufficient_funds", self.ledger.transfer, transfer)
        self.fails(Failed, "unknown_command", self.client.app("ledger").send, "close", {})
        self.assertEqual(self.ledger.total({"after": transfer["from"], "limit": 1})["balance"], LARGE)

    def test_explicit_key_deduplicates_across_clients(self):
        transfer, key = self.accounts(), IdempotencyKey(self.client.open_session(), 1)
        other = LedgerClient(self.connect(NODES[1], ca_file=CA))
        self.assertEqual(self.ledger.transfer(transfer, key=key), other.transfer(transfer, key=key))
        self.assertEqual(self.transferred(), 1)

    def test_forked_process_has_own_session(self):
        transfer = self.accounts()
        if (child := os.fork()) == 0:
            try:
                self.ledger.transfer(transfer)
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        self.ledger.transfer(transfer)
        self.assertEqual(self.transferred(), 2)

    def test_keys_and_bounds_stay_data(self):
        table, keys = self.ledger.tables.accounts, [".", "a b+/?#%é"]
        for key in keys:
            self.ledger.open({"id": key, "owner": "12", "balance": len(key)})
            self.assertEqual(table.get(key), {"owner": "12", "balance": len(key)})
        self.assertEqual([table.get(key) for key in ["", b"\xff", "absent"]], [None] * 3)
        self.assertEqual([row.key for row in table.scan(prefix="a b+")], keys[1:])
        self.assertEqual([row.key for row in table.scan_index("owner", equals="12", reverse=True)], keys[::-1])
        self.assertEqual([row.key for row in table.scan_index("owner", equals=["12"], start=2)], keys[1:])
        self.assertEqual(list(table.scan_index("owner", equals=12)), [])

    def test_documents_and_files(self):
        books = self.client.collection(self.name)
        books.set_rules({"indexes": [{"name": "year", "fields": ["year"]}], "versions": 5})
        first = books.put("dune", {"year": 1965, "sold": LARGE})
        books.merge("dune", {"year": 1966}, if_match=first.etag)
        self.fails(Failed, "precondition_failed", books.put, "dune", {}, if_match=first.etag)
        self.fails(Failed, "precondition_failed", books.create, {}, id="dune")
        self.assertEqual(books.get("dune").document, {"year": 1966, "sold": LARGE})
        self.assertEqual([document.version for document in books.versions("dune")], [2, 1])
        books.bulk([{"how": "create", "id": f"n{number:04}", "document": {}} for number in range(1100)])
        self.assertEqual([int(found.id[1:]) for found in books.scan(start="n", limit=1050)], list(range(1050)))
        self.assertEqual([found.id for found in books.scan(index="year", equals=1966)], ["dune"])
        books.patch("dune", [{"op": "add", "path": "/tags", "value": ["a b"]}])
        stale_test = [{"op": "test", "path": "/sold", "value": LARGE - 1}]
        self.fails(Failed, "precondition_failed", books.patch, "dune", stale_test)
        self.assertEqual([found.id for found in books.scan(filter={"tags/*": "a b", "sold": LARGE})], ["dune"])
        for start in range(0, 9000, 4500):
            books.bulk([{"how": "create", "id": f"m{start + number}", "document": {}} for number in range(4500)])
        self.assertEqual((books.count(), books.count(prefix="n", filter={"year": None})), (10101, 1100))
        books.put("..", {}, expires_at_ms=4 * 10**12)
        self.assertEqual(books.get("..").expires_at_ms, 4 * 10**12)
        books.delete("..")
        self.assertEqual((books.get(".."), books.get("dun"), books.get_file("absent")), (None, None, None))
        books.put_file("cover", b"\xff\0", "image/png")
        self.assertEqual(books.get_file("cover"), File(b"\xff\0", "image/png"))
        books.drop()
        self.fails(Failed, "unknown_table", books.get, "dune")

    def test_permanent_deletion_removes_versions(self):
        people = self.client.collection(self.name)
        people.set_rules({"versions": 5})
        first, second = people.put_file("a/b", b"\xff", "image/png"), people.put("a/b", {})
        self.fails(Failed, "precondition_failed", people.delete, "a/b", if_match=first.etag, permanently=True)
        older = self.through("level-4").collection(self.name)
        self.fails(Failed, "change_refused", older.delete, "a/b", permanently=True)
        self.assertEqual([document.version for document in people.versions("a/b")], [2, 1])
        self.through("lose-first").collection(self.name).delete("a/b", if_match=second.etag, permanently=True)
        self.fails(Failed, "row_not_found", list, people.versions("a/b"))

        people.put("deleted", {})
        people.delete("deleted")
        self.assertEqual(len(list(people.versions("deleted"))), 1)
        people.delete("deleted", permanently=True)
        self.fails(Failed, "row_not_found", people.delete, "deleted", permanently=True)

    def test_watch_resumes_at_cursor(self):
        notes, table = self.client.collection(self.name), self.client.app("documents").table(self.name)
        notes.put("a", {})
        row, complete = table.watch(follow=False)
        notes.delete("a")
        (deleted,) = table.watch(cursor=complete.cursor, follow=False)
        self.assertEqual([(it.kind, it.key) for it in (row, deleted)], [("put", "a"), ("delete", "a")])

    def test_consumer_redelivers_unprocessed_event(self):
        transfer, start = self.accounts(), self.stream_end()
        consumer = self.ledger.streams.transfers.consumer(self.name)
        self.assertIsNone(consumer.position())
        consumer.commit(start)
        for _ in range(3):
            self.ledger.transfer(transfer)
        self.assertEqual(next(consumer.events()).offset, start)
        self.assertEqual([event.offset for event in consumer.events(limit=2)], [start, start + 1])
        self.assertEqual(consumer.position(), start + 2)
        events = consumer.events()
        next(events)
        consumer.commit(start, reset=True)
        self.fails(Failed, "consumer_moved", next, events)
        consumer.remove()


class Credentials(Case):
    def test_certificate_or_token_is_required(self):
        self.fails(Failed, "unauthenticated", self.enterContext(Client(NODES, ca_file=CA)).get, "/v1/apps")
        ada = self.enterContext(Client(NODES, ca_file=CA, certificate_file=CERTIFICATES / "ada.crt"))
        self.assertIn("accounts", LedgerClient(ada).total())

    def test_untrusted_certificate_is_rejected(self):
        with self.assertRaisesRegex(Unavailable, "CERTIFICATE_VERIFY_FAILED"):
            self.connect(f"https://{NODES[0]}").get("/v1/apps")

    def test_token_file_is_reread(self):
        path = Path(self.enterContext(tempfile.TemporaryDirectory())) / "token"
        path.write_text("expired")
        client = self.enterContext(Client(NODES, ca_file=CA, token_file=path))
        self.fails(Failed, "unauthenticated", client.get, "/v1/apps")
        path.write_text(TOKEN)
        self.assertIn("accounts", LedgerClient(client).total())

    def test_addresses_never_expose_token(self):
        def parse(text):
            return " ".join(map(str, parse_addresses(text, has_tls=False, has_token=True)))

        self.assertEqual(parse("localhost, http://[::1]:1/api/,"), "http://localhost:7070 http://[::1]:1/api")
        self.assertEqual(parse("a.invalid:1,https://a.invalid"), "https://a.invalid:1 https://a.invalid:443")
        for text in ["", "http://a.invalid", "ftp://localhost", "localhost:x", "ada:secret@localhost"]:
            self.assertRaises(ValueError, parse, text)
        self.assertRaises(ValueError, ledger_single.LedgerClient, "http://a.invalid", token=TOKEN)


class Faults(Case):
    def test_pages_and_silence_are_skipped(self):
        transfer = self.accounts()
        for first in [FIXTURE["silent"], f"{PROXY}/down", f"{PROXY}/status-503", f"{PROXY}/status-200"]:
            at = f"{first},{PROXY}/none/"
            LedgerClient(self.connect(at)).transfer(transfer)
            ledger_single.LedgerClient(at, token=TOKEN).transfer(transfer)
        self.assertEqual(self.transferred(), 8)
        self.fails(Failed, "unrecognised", self.through("status-404").get, "/v1/apps")

    def test_lost_region_rarely_gets_longer_probes(self):
        self.assertEqual([_probe_doublings(rounds, True) for rounds in range(8)], [0, 0, 0, 1, 0, 0, 0, 2])
        self.assertEqual([_probe_doublings(rounds, False) for rounds in range(3)], [0, 1, 2])

    def test_lost_responses_apply_once(self):
        transfer, client = self.accounts(), self.through("lose-first")
        LedgerClient(client).transfer(transfer)
        ledger_single.LedgerClient(f"{PROXY}/lose-first", token=TOKEN).transfer(transfer)
        self.assertEqual(self.transferred(), 2)
        notes = client.collection(self.name)
        self.assertEqual((notes.create({}).version, notes.put_file("file", b"\xff").version), (1, 1))
        self.assertEqual(len(list(notes.scan())), 2)
        consumer = client.stream("ledger.transfers").consumer(self.name)
        self.assertEqual(len(list(consumer.events())), consumer.position())

    def test_error_says_whether_write_may_apply(self):
        transfer = self.accounts()
        self.fails(Unavailable, "unavailable", LedgerClient(self.through("down", timeout=0.2)).transfer, transfer)
        key, lossy = IdempotencyKey(self.client.open_session(), 1), LedgerClient(self.through("lose-all", timeout=0.5))
        self.fails(OutcomeUnknown, "outcome_unknown", lossy.transfer, transfer, key=key)
        # The token function fails for the retry.
        lossy = LedgerClient(self.enterContext(Client(f"{PROXY}/lose-all", token=[TOKEN].pop)))
        self.fails(OutcomeUnknown, "outcome_unknown", lossy.transfer, transfer, key=key)

    def test_rejected_retry_leaves_outcome_unknown(self):
        single = ledger_single.LedgerClient(f"{PROXY}/lose-token", token=TOKEN)
        self.fails(ledger_single.Failed, "outcome_unknown", single.transfer, self.accounts())
        self.assertEqual(self.transferred(), 1)

    def test_stalled_write_is_not_overtaken_indefinitely(self):
        transfer, stalled, released = self.accounts(), threading.Event(), threading.Event()

        def token():
            if threading.current_thread() is not threading.main_thread():
                stalled.set()
                released.wait()
            return TOKEN

        client = self.enterContext(Client(NODES[0], token=token, ca_file=CA, timeout=300))
        ledger, pool = LedgerClient(client), self.enterContext(ThreadPoolExecutor())
        self.addCleanup(released.set)
        ledger.transfer(transfer)
        first = pool.submit(ledger.transfer, transfer)
        stalled.wait()
        for _ in range(WINDOW - 1):
            ledger.transfer(transfer)
        client._cluster.timeout = 0.2
        self.fails(Unavailable, "unavailable", ledger.transfer, transfer)
        client._cluster.timeout = 30
        released.set()
        first.result()
        self.assertEqual(self.transferred(), WINDOW + 1)

    def test_write_without_session_is_sent_once(self):
        consumer = self.through("lose-all").stream("ledger.transfers").consumer(self.name)
        self.fails(OutcomeUnknown, "outcome_unknown", consumer.commit, 0)
        counts = self.connect(PROXY).get("/counts")
        self.assertEqual(counts[f"PUT /lose-all/v1/streams/ledger.transfers/consumers/{self.name}"], 1)

    def test_expired_session_is_reported_and_replaced(self):
        transfer, client = self.accounts(), self.through("expire")
        LedgerClient(client).transfer(transfer)
        for _ in range(2):
            # Only a new session reaches the sequence number 2 again.
            self.fails(OutcomeUnknown, "session_expired", LedgerClient(client).transfer, transfer)
            LedgerClient(client).transfer(transfer)
        self.assertEqual(self.transferred(), 3)

    def test_broken_feeds_resume_without_gaps(self):
        transfer, start, cut = self.accounts(), self.stream_end(), LedgerClient(self.through("cut"))
        for _ in range(4):
            self.ledger.transfer(transfer)
        self.assertEqual([event.offset - start for event in cut.streams.transfers.events(start=start)], [0, 1, 2, 3])
        changes = cut.tables.accounts.watch(prefix=self.name, follow=False)
        self.assertEqual([change.key for change in changes], [transfer["from"], transfer["to"], None])


class Failover(Case):
    def test_killed_leader_loses_nothing(self):
        transfer, start, count = self.accounts(), self.stream_end(), 120
        leader = self.client.get("/v1/status")["leader_http"]
        at = sorted(NODES, key=lambda node: node != leader)
        ledger = LedgerClient(self.connect(at, ca_file=CA))
        single = ledger_single.LedgerClient(",".join(at), token=TOKEN, ca_file=CA)
        consumer = ledger.streams.transfers.consumer(self.name)
        consumer.commit(start)
        changes = ledger.tables.accounts.watch(prefix=transfer["to"])
        self.assertEqual([change.kind for change in islice(changes, 2)], ["put", "complete"])

        def send(number):
            (ledger if number % 3 else single).transfer(transfer | {"id": str(number)})
            if number == count // 3:
                os.kill(FIXTURE["processes"][leader], signal.SIGKILL)

        with ThreadPoolExecutor(8) as pool:
            events = pool.submit(list, consumer.events(follow=True, limit=count))
            list(pool.map(send, range(count)))
        self.assertEqual(sorted(int(event.value["id"]) for event in events.result()), list(range(count)))
        balances = (change.document["balance"] for change in changes if change.kind == "put")
        self.assertEqual(list(islice(balances, count)), list(range(1, count + 1)))
        self.assertEqual((self.transferred(), consumer.position()), (count, start + count))


def load_tests(loader, *_):
    """Orders the classes so that the leader is killed last."""
    return unittest.TestSuite(map(loader.loadTestsFromTestCase, [Operations, Credentials, Faults, Failover]))
