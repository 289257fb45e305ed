"""Damages single blocks and segments, on one node or on all of them."""

import json
import re
import shutil
from contextlib import suppress

from backup_case import BackupCase, flip
from model import COLLECTION, Model
from node import Rejected
from test_kills import PURGE_EAGERLY, form_cluster

ROWS = 3000


class Case(BackupCase):
    def fill(self, nodes, blobs=False):
        """Writes rows that only the state and the snapshots have."""
        self.model, self.nodes = Model(), nodes
        form_cluster(nodes, *PURGE_EAGERLY)
        self.create_topic()
        self.produce(400)
        if blobs:
            self.model.put_blobs(self.node, "large")
        for first in range(0, ROWS, 500):
            self.model.put(self.node, (f"row-{number:05}" for number in range(first, first + 500)), 200)
        index = self.node.status()["applied"]
        for node in nodes:
            node.until("the purge", lambda n=node: self.model.churn(self.node) or n.metric("log_first_index") > index)
        self.admin("settings", "set", "snapshot-log-bytes", "1GiB")
        for node in nodes:
            self.model.check(node)
            node.snapshot()

    def damage(self, node, key, directories=("state*/tree", "snapshots/files-*")):
        """Changes one bit of a row's value in every file that has it."""
        paths = [path for directory in directories for path in node.files(f"{directory}/*/*")]
        needle, count = self.model.rows[key][20:60].encode(), 0
        for path in paths:
            if (at := path.read_bytes().find(needle)) >= 0:
                with path.open("r+b") as file:
                    file.seek(at)
                    file.write(bytes([needle[0] ^ 4]))
                count += 1
        self.assertTrue(count, f"no file has {key}")

    def kill(self):
        for node in self.nodes:
            node.kill()

    def await_log(self, node, pattern):
        return node.until(pattern, lambda: re.search(pattern, node.log.read_text()), interval=0.1)

    def await_repair(self, node):
        """Waits for a repair without a snapshot. Returns the bytes that the node has received for it."""
        return int(self.await_log(node, r"repaired the damaged files.*received_bytes=(\d+)")[1])

    def await_exit(self):
        self.assertEqual(self.node.process.wait(60), 1)
        return self.node.log.read_text()

    def check(self, node):
        self.model.check(node)
        node.call("POST", "/v1/verify")

    def segment(self, node):
        return sorted(node.files("streams/*-t.0/*.segment"))[1]


class Cluster(Case):
    def setUp(self):
        super().setUp()
        self.b, self.c = self.add_node("b"), self.add_node("c")

    def test_cluster_returns_with_damage_on_every_node(self):
        self.fill([self.node, self.b, self.c], blobs=True)
        self.node.kill()
        self.model.churn(self.b)
        self.b.verify()
        self.kill()
        for node, key in zip(self.nodes, ("row-00500", "row-02500", "large-2-3"), strict=True):
            self.damage(node, key)
            node.start()
        for node in self.nodes:
            self.await_log(node, "repaired the damaged files|installed a snapshot")
        for node in self.nodes:
            self.check(node)

    def test_waiting_node_obeys_revocation_in_its_log(self):
        certs = self.workspace.directory / "certs"

        def issue(name, host):
            self.cli("cert", "create-node", name, f"--host={host}", "--host=127.0.0.1", f"--directory={certs}")
            return f"--ca={certs}/ca.crt", f"--certificate={certs}/{name}.crt"

        self.cli("cert", "create-ca", f"--directory={certs}")
        self.fill([self.node, self.b])
        self.admin("members", "demote", "b")
        flags, revoked = issue("b", "b"), issue("former", "b")
        self.node.start(*issue("a", "a"))
        self.b.start(*flags)
        for node in self.nodes:
            node.await_scrub()
        self.admin("tls", "revoke", f"{certs}/former.crt")
        self.b.kill()
        for node, key in zip(self.nodes, ("row-00500", "row-02500"), strict=True):
            self.damage(node, key)
        # A write finds the damage. A scrub would first write a checkpoint.
        with suppress(Rejected, ConnectionError):
            self.node.request("PUT", f"{COLLECTION}/documents/row-00500", {})
        self.await_log(self.node, "no other member can provide")
        self.b.start(*revoked)
        outcome = self.await_log(self.b, "repaired the damaged files|no other member can provide")
        self.assertNotIn("repaired", outcome[0])
        self.b.start(*flags)
        for node in self.nodes:
            self.await_log(node, "repaired the damaged files|installed a snapshot")

    def test_failed_read_starts_the_repair(self):
        self.fill([self.node, self.b])
        self.b.start()
        self.b.await_scrub()
        self.damage(self.b, "row-01500")
        self.assertRaises(Rejected, self.b.request, "GET", f"{COLLECTION}/documents/row-01500?consistency=stale")
        self.await_repair(self.b)
        self.check(self.b)

    def test_changed_range_is_replayed_by_a_member(self):
        self.fill([self.node, self.b, self.c])
        self.b.verify()
        self.b.kill()
        self.damage(self.b, "row-01500")
        self.model.put(self.node, ["row-01500"], 200)
        self.model.delete(self.node, ["row-01501"])
        for node in (self.node, self.c):
            self.model.check(node)
            node.verify()
        self.b.start()
        self.assertLess(self.await_repair(self.b), ROWS * 200 // 5)
        self.check(self.b)

    def test_lost_range_keeps_the_files(self):
        self.fill([self.node, self.b])
        self.kill()
        for node in self.nodes:
            self.damage(node, "row-01500")
        files = self.b.files("snapshots/files-*/tables/*")
        for node in self.nodes:
            node.start()
        self.await_log(self.b, "seachange restore --from BACKUP")
        self.assertLessEqual(files, self.b.files("snapshots/files-*/tables/*"))
        self.b.kill()
        self.cli("recover", "collect", f"--data={self.b.data}", code=1)

    def test_segments_are_fetched_from_waiting_members(self):
        self.fill([self.node, self.b])
        self.kill()
        for path in sorted(self.node.files("streams/*-t.0/*.segment"))[3:5]:
            path.unlink()
        flip(sorted(self.b.files("streams/*-t.0/*.segment"))[1])
        for node in self.nodes:
            node.start()
        for node in self.nodes:
            self.assertLess(self.await_repair(node), 250 << 10)
        for node in self.nodes:
            self.check_records(node, 0, self.count)
            self.check(node)

    def test_segment_is_spliced_from_damaged_copies(self):
        self.fill([self.node, self.b])
        self.kill()
        for node, at in zip(self.nodes, (1000, -1000), strict=True):
            flip(self.segment(node), at)
            node.start()
        for node in self.nodes:
            self.await_log(node, "repaired the damaged files|installed a snapshot")
        for node in self.nodes:
            self.check_records(node, 0, self.count)

    def test_accepted_loss_is_reported_and_destroys_no_copy(self):
        def reporting():
            problems = {node.name: node.status().get("problems", []) for node in self.nodes}
            return {name for name, listed in problems.items() if "has lost" in str(listed)}

        self.fill([self.node, self.b, self.c])
        self.kill()
        segment = self.segment(self.node)
        intact = segment.read_bytes()
        flip(segment)
        self.node.start()
        self.await_log(self.node, "Start the members that are down")
        self.node.kill()
        self.cli("rebuild", "--accept-lost-events", f"--data={self.node.data}")
        for node in self.nodes:
            node.start()
        self.assertEqual(reporting(), {"a"})

        # Only the node with the loss can provide a snapshot.
        self.b.kill()
        self.c.kill()
        for path in self.b.files("state*/tree/*/*") | self.b.files("snapshots/files-*/tables/*"):
            path.write_bytes(bytes(path.stat().st_size))
        self.b.start()
        self.await_log(self.b, "installed a snapshot")
        self.assertEqual([path.read_bytes() for path in self.b.files("damaged/*/*")], [intact])

        self.c.start()
        shutil.rmtree(self.node.data / "damaged")
        self.assertEqual(reporting(), {"b"})


class OnlyVoter(Case):
    def setUp(self):
        super().setUp()
        self.fill([self.node])

    def test_copy_survives_a_trim(self):
        self.admin("topic", "alter", "t", "--config=retention.bytes=100000")
        self.node.until("the deletion", lambda: len(self.node.files("streams/*-t.0/*.segment")) <= 3)
        self.node.kill()
        shutil.rmtree(self.node.data / "state")
        self.node.start()
        self.check(self.node)
        self.check_records(self.node, self.count - 50, self.count)

    def test_lost_events_keep_all_rows(self):
        self.node.kill()
        flip(self.segment(self.node))
        self.node.start()
        self.assertIn("--accept-lost-events", self.await_exit())
        restore = ("restore", "--json", f"--from={self.node.data}", f"--data={self.new.data}")
        self.cli(*restore, code=1)
        restored = json.loads(self.cli(*restore, "--accept-lost-events").stdout)["lost_events"]
        rebuilt = self.cli("rebuild", "--json", "--accept-lost-events", f"--data={self.node.data}")
        (lost,) = json.loads(rebuilt.stdout)["lost_events"]
        self.assertEqual(restored, [lost])
        repeated = self.cli("rebuild", "--json", "--accept-lost-events", f"--data={self.node.data}")
        self.assertEqual(json.loads(repeated.stdout)["lost_events"], [lost])
        self.assertLess(lost["last"] - lost["first"], 20)
        self.assertEqual(len(self.node.files("damaged/*/*.segment")), 1)
        for node in (self.node, self.new):
            node.start()
            self.check(node)
            self.check_records(node, 0, lost["first"])
            self.check_records(node, lost["last"] + 1, self.count)

        self.node.kill()
        flip(self.segment(self.node), 1000)
        self.cli("rebuild", "--accept-lost-events", f"--data={self.node.data}")
        self.assertEqual(len(self.node.files("damaged/*/*")), 2)

    def test_deleted_segments_come_from_the_copy(self):
        self.node.kill()
        lost, damaged = sorted(self.node.files("streams/*-t.0/*.segment"))[1:4:2]
        lost.unlink()
        flip(damaged)
        rebuilt = self.cli("rebuild", "--json", "--accept-lost-events", f"--data={self.node.data}")
        (events,) = json.loads(rebuilt.stdout)["lost_events"]
        self.assertGreaterEqual(events["first"], int(damaged.stem))

    def test_recovery_repairs_its_directory(self):
        self.node.kill()
        self.damage(self.node, "row-01500", ["state*/tree"])
        segment = self.segment(self.node)
        flip(segment)
        self.node.start()
        self.await_exit()
        flip(segment)
        self.cli("recover", "collect", f"--data={self.node.data}")
        self.node.start()
        self.check(self.node)
