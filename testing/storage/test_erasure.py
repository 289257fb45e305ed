"""Deletes a marked value, and searches every file of three nodes for it after the erasure time."""

import json
import re
import unittest
from contextlib import closing, suppress
from http.client import HTTPConnection

from clock import Clock
from harness import until
from model import Model
from node import Node, Workspace

# No file of a node is compressed. In a compressed one, the search before the deletion would miss this marker.
MARKER = "erase-me-" * 8
PEOPLE = "/v1/collections/people"
DOCUMENT = f"{PEOPLE}/documents/{MARKER}"
PLACES = ["log/*.log", "log/damaged-*/*", "state*/*/tables/*", "state*/*/blobs/*", "snapshots/*/*/*", "streams/*/*"]


def copies(node, pattern="**/*"):
    found = []
    for path in node.files(pattern):
        with suppress(FileNotFoundError, IsADirectoryError):
            if MARKER.encode() in path.read_bytes():
                found.append(path)
    return found


class Erasure(unittest.TestCase):
    def setUp(self):
        self.workspace = self.enterContext(Workspace())
        self.clock, self.model = Clock(self.workspace), Model()
        self.nodes = [Node(self.workspace, name) for name in "abc"]
        self.node = self.nodes[0]
        for node in self.nodes:
            node.start(*([] if node is self.node else [f"--join={self.node.peer}"]), variables=self.clock.variables)
            node.await_conversion()
        self.node.until("the voters", lambda: sum(member["voter"] for member in self.node.status()["members"]) == 3)

    def keyed_write(self):
        """Returns the status and the body. The stored reply contains the document's id."""
        with closing(HTTPConnection(self.node.http)) as connection:
            headers = {"Content-Type": "application/json", "Idempotency-Key": "k"}
            connection.request("PUT", DOCUMENT, json.dumps({"name": MARKER}), headers)
            response = connection.getresponse()
            return response.status, json.load(response)

    def await_followers(self):
        index = self.node.call("GET", f"{PEOPLE}/count")["index"]
        until("the followers", lambda: all(node.status()["applied"] >= index for node in self.nodes))

    def create_collection(self, rules: dict[str, object]) -> None:
        """Also enables the feed. The change can outlast its request while the nodes compile the module."""
        self.node.call("PUT", PEOPLE, rules)
        self.node.until("the collection", lambda: self.node.call("GET", "/v1/collections")["collections"])
        self.node.call("PUT", "/v1/apps/documents/tables/people/changes")

    def spread_marker(self):
        self.create_collection({"versions": 10, "indexes": [{"name": "name", "fields": ["name"]}]})
        self.assertEqual(self.keyed_write()[0], 201)
        # The file shares a blob file with live values, and is too small to cause a routine relocation.
        self.node.send("PUT", DOCUMENT, MARKER.encode() * 100, "image/png")
        self.model.put_blobs(self.node, "large")
        self.node.call("PUT", DOCUMENT, {"name": MARKER})
        self.await_followers()
        for node in self.nodes:
            node.snapshot()
            (node.data / "log/damaged-99").mkdir()
            (node.data / "log/damaged-99/1.log").write_text(MARKER)
            self.assertEqual([place for place in PLACES if not copies(node, place)], [])

    def await_erasure(self, pattern):
        try:
            until("the erasure", lambda: not any(copies(node, pattern) for node in self.nodes), interval=0.5)
        except AssertionError as error:
            error.add_note(f"{[copies(node, pattern) for node in self.nodes]}")
            raise

    def findings(self):
        return {finding["code"] for finding in self.node.call("GET", "/v1/health")["findings"]}

    def test_deleted_value_leaves_every_file(self):
        self.node.call("PUT", "/v1/settings/stream-retain-hours", {"value": 1})
        self.node.call("PUT", "/v1/settings/idempotency-key-seconds", {"value": 48 * 3600})
        self.spread_marker()
        self.node.request("DELETE", f"{DOCUMENT}?for_good=true")
        self.clock.advance(62)
        self.await_erasure("streams/*/*")
        for node in self.nodes:
            self.assertEqual([place for place in PLACES if not copies(node, place)], ["streams/*/*"])

        self.node.call("PUT", "/v1/settings/erasure-seconds", {"value": 24 * 3600})
        # The first round begins after a quarter of that time. The simulated tests cover the schedule of later rounds.
        self.clock.advance(6 * 60 + 1)
        self.await_erasure("**/*")
        self.assertNotIn("erasure_overdue", self.findings())
        self.clock.advance(18 * 60)
        self.assertEqual([copies(node) for node in self.nodes], [[], [], []])

        self.assertEqual(self.node.call("GET", f"{PEOPLE}/count")["count"], 0)
        status, problem = self.keyed_write()
        self.assertEqual((status, problem["code"]), (410, "session_expired"))
        self.assertEqual(self.node.call("GET", f"{PEOPLE}/count")["count"], 0)
        for node in self.nodes:
            node.verify()
            self.model.check(node)
            self.assertNotIn(MARKER, node.log.read_text())

    def overdue_trims(self) -> list[str]:
        """Returns the commands that the findings name, without the program."""
        findings = self.node.call("GET", "/v1/health")["findings"]
        causes = " ".join(finding["cause"] for finding in findings if finding["code"] == "erasure_overdue")
        return re.findall(r"`seachange (stream trim .*?)`", causes)

    def test_partly_trimmed_segment_is_overdue(self) -> None:
        self.create_collection({})
        stream = "documents.people.changes"
        self.node.call("PUT", "/v1/settings/erasure-seconds", {"value": 3600})
        self.node.call("PUT", f"{PEOPLE}/documents/a", {"name": MARKER})
        self.node.request("DELETE", f"{PEOPLE}/documents/a")
        self.node.call("PUT", f"{PEOPLE}/documents/b", {})
        self.node.call("POST", f"/v1/streams/{stream}/trim", {"before": 2})
        self.node.call("PUT", f"{PEOPLE}/documents/c", {})
        self.assertEqual(self.overdue_trims(), [])

        self.clock.advance(61)
        command = f"stream trim {stream} --before 3"
        self.assertEqual(self.node.until("the finding", self.overdue_trims, interval=0.5), [command])
        self.assertTrue(all(copies(node, "streams/*/*") for node in self.nodes))
        self.node.start(variables=self.clock.variables)
        self.node.until("the finding after a restart", lambda: command in str(self.node.status()["problems"]))
        self.assertGreater(self.node.metric("erasure_overdue_seconds"), 0)

        # An age limit deletes the segment without the operator.
        self.node.call("PUT", "/v1/settings/stream-retain-hours", {"value": 1000})
        self.node.until("the effect of the age limit", lambda: not self.overdue_trims(), interval=0.5)
        self.node.call("PUT", "/v1/settings/stream-retain-hours", {"value": 0})
        self.node.until("the return of the finding", self.overdue_trims, interval=0.5)

        self.workspace.run(*command.split(), f"--at={self.node.http}")
        self.await_erasure("streams/*/*")
        self.node.until("the end of the finding", lambda: not self.overdue_trims(), interval=0.5)
        self.assertEqual(self.node.call("GET", f"/v1/streams/{stream}?from=3")["offset"], 3)

    def test_absent_standby_postpones_the_rewrite(self):
        standby = Node(self.workspace, "s", "--standby", "--zone=west")
        standby.start(f"--join={self.node.peer}", variables=self.clock.variables)
        self.model.put_blobs(self.node, "large")
        self.model.check(standby)
        self.node.until("the standby", lambda: '"counted": true' in json.dumps(self.node.status()))
        standby.kill()
        self.node.snapshot()
        # A rewrite would make the snapshot's files obsolete. The export of lost entries needs that snapshot.
        self.model.delete(self.node, list(self.model.rows)[:1])
        blobs = self.node.files("state*/tree/blobs/*")
        self.node.call("PUT", "/v1/settings/erasure-seconds", {"value": 3600})
        self.clock.advance(61)
        self.node.until("the finding", lambda: "of the standbys lacks" in str(self.node.status()["problems"]))
        self.assertTrue(blobs)
        self.assertEqual(self.node.files("state*/tree/blobs/*"), blobs)

    def test_open_conversion_is_overdue(self):
        self.node.call("PUT", f"{PEOPLE}/documents/ada", {"name": MARKER})
        self.node.call("PUT", "/v1/settings/erasure-seconds", {"value": 3600})
        programs = "--up=del(.name)", "--down=."
        self.workspace.run("collection", "convert", "people", "{}", *programs, f"--at={self.node.http}")
        self.clock.advance(61)
        self.node.until("the finding", lambda: "conversion of collection people" in str(self.node.status()))
