"""Takes one release through the procedures of docs/guides/kubernetes.md while a client writes."""

import hashlib
import json
import ssl
import sys
import time
import unittest
import urllib.error

import volumes
from control_plane import control_plane
from release import HOST, NAME, NAMESPACE, NODE_HOSTS, Release
from sandbox import CommandError, run
from workload import Client, Writer

VALUES = {
    "tls": {"secretName": "seachange-tls"},
    "backup": {"url": "file:///backups/production", "keySecretName": "seachange-backup-key"},
    "tiering": {"url": "file:///backups/events", "keySecretName": "seachange-tiering-key"},
    "kafka": {"enabled": True},
    "serviceMonitor": {"enabled": True, "tokenSecretName": "seachange-metrics"},
    "settings": {"log_segment_bytes": "8MiB"},
    # Lets development builds share compiled modules, which makes pods start faster.
    "extraEnv": [{"name": "SEACHANGE_CODE_CACHE", "value": "/backups/wasm-code"}],
    "extraVolumes": [{"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}}],
    "extraVolumeMounts": [{"name": "backups", "mountPath": "/backups"}],
}


def names(count: int) -> list[str]:
    return [f"{NAME}-{ordinal}" for ordinal in range(count)]


class LifecycleTest(unittest.TestCase):
    def setUp(self) -> None:
        self.release = Release(control_plane(), dict(VALUES))
        self.kubelet, self.client = self.release.kubelet, self.release.client
        self.addCleanup(self.kubelet.stop)

    def test_acknowledged_writes_survive(self) -> None:
        steps = [
            (self.install, 3),
            (self.offload_events, 3),
            (self.check_backup, 3),
            (self.renew_certificate, 3),
            (self.evict_pods, 3),
            (self.upgrade, 3),
            (self.scrape_metrics, 3),
            (self.lose_volume, 3),
            (self.scale_up, 5),
            (self.scale_down, 3),
            (self.scale_up_with_old_volumes, 5),
            (self.lose_everything_and_restore, 3),
        ]
        start = time.monotonic()
        for step, replicas in steps:
            step()
            self.release.wait_for_rollout()
            self.release.wait_for_health()
            self.assertEqual(sorted(self.release.members()), names(replicas), step.__name__)
            self.assertEqual(self.writer.missing(), {}, step.__name__)
            writes = f"{len(self.writer.acknowledged)} writes acknowledged, {self.writer.failures} failed"
            print(f"\n  {time.monotonic() - start:4.0f} s  {step.__name__}: {writes}", end="", file=sys.stderr)

    def install(self) -> None:
        release = self.release
        release.issue_certificate("seachange-tls", "internal", "nodes", NODE_HOSTS)
        for secret in ("seachange-backup-key", "seachange-tiering-key"):
            release.apply("Secret", secret, stringData={"key": run("age-keygen", "-pq")})
        claim = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
        release.apply("PersistentVolumeClaim", "backups", spec=claim)
        release.helm("install")
        release.wait_for_rollout()
        release.bootstrap_access()
        release.seachange("access", "require")
        self.writer = Writer(self.client)
        self.addCleanup(self.writer.stop)
        self.assertEqual([pod.exits for pod in self.kubelet.pods()], [[], [], []])
        with self.assertRaisesRegex(CommandError, "permission_denied"):
            self.kubelet.pod(f"{NAME}-1").container.exec("seachange", "members", "drain", f"{NAME}-1")

    def offload_events(self) -> None:
        self.client.offload_feed(self.release.seachange)
        self.first_event = self.client.first_event()

    def check_backup(self) -> None:
        """Runs two commands that need the temporary volume, while the nodes serve."""
        release = self.release
        self.wait_for_backup()
        release.seachange("backup", "verify", "--from", VALUES["backup"]["url"])
        job = release.helm("template", "--show-only=templates/restore.yaml", restore={"enabled": True, "dryRun": True})
        release.kubectl("create", "--filename=-", stdin=job)
        self.assertTrue(release.wait_for_job("dry-run"))
        release.kubectl("delete", "job", f"{NAME}-dry-run")
        self.kubelet.until("the Job's pod to be deleted", lambda: len(self.kubelet.pods()) == 3)

    def scrape_metrics(self) -> None:
        """Sends the requests that Prometheus would derive from the ServiceMonitor."""
        release = self.release
        token = release.seachange("token", "create", "prometheus", "--role", "reader").strip()
        release.apply("Secret", "seachange-metrics", stringData={"token": token})
        monitor = release.get("servicemonitor", NAME)["spec"]
        selector = ",".join(f"{key}={value}" for key, value in monitor["selector"]["matchLabels"].items())
        (service,) = release.get("services", "--selector", selector)["items"]
        (endpoint,) = monitor["endpoints"]
        (port,) = [port["port"] for port in service["spec"]["ports"] if port["name"] == endpoint["port"]]
        scraper = Client(
            endpoint["tlsConfig"]["serverName"],
            lambda: self.kubelet.endpoints[service["metadata"]["name"]],
            ssl.create_default_context(cadata=release.secret(**endpoint["tlsConfig"]["ca"]["secret"])),
            release.secret(**endpoint["authorization"]["credentials"]),
        )

        def scraped() -> int:
            pages = [scraper.request(address, "GET", endpoint["path"], port=port) for address in scraper.addresses()]
            return sum("seachange_node_info" in (page or "") for page in pages)

        self.kubelet.until("the metrics of three nodes", lambda: scraped() == 3)

    def renew_certificate(self) -> None:
        pods = self.kubelet.pods()
        renewed = self.release.issue_certificate("seachange-tls", "internal", "renewed", NODE_HOSTS)
        for pod in pods:
            pod.refresh_secrets()
        self.kubelet.until("the new certificate", lambda: self.release.presented_certificates() == {renewed})
        self.assertEqual([pod.exits for pod in pods], [[], [], []])

    def evict_pods(self) -> None:
        def evict(name: str) -> None:
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
            self.release.api.request("POST", f"/api/v1/namespaces/{NAMESPACE}/pods/{name}/eviction", eviction)

        self.kubelet.until("the budget", lambda: self.release.get("pdb", NAME)["status"]["disruptionsAllowed"])
        evicted = self.kubelet.pod(f"{NAME}-1")
        evict(evicted.name)
        with self.assertRaisesRegex(urllib.error.HTTPError, "429"):
            evict(f"{NAME}-2")
        self.kubelet.until("the eviction", lambda: evicted.exits)

    def upgrade(self) -> None:
        """Changes the TLS settings and the image's tag. Every tag runs the same binary."""
        members, pods = self.release.members(), self.kubelet.pods()
        self.kubelet.fewest_ready = 3
        self.release.values["image"] = {"tag": "next"}
        public = self.release.issue_certificate("public-tls", "public", "service", [HOST])
        tls = {"clientFacingSecretName": "public-tls", "peerNames": NODE_HOSTS[:1]}
        self.release.values["tls"] = VALUES["tls"] | tls
        self.release.helm("upgrade")
        self.release.wait_for_rollout()
        self.assertEqual([pod.exits for pod in pods], [[0], [0], [0]])
        self.assertEqual(self.kubelet.fewest_ready, 2)
        self.assertEqual(self.release.members(), members)
        self.assertEqual(self.release.presented_certificates(), {public})

    def lose_volume(self) -> None:
        """Loses the volume of the node that created the cluster."""
        lost, before = self.kubelet.pod(f"{NAME}-0"), self.release.members()
        lost.crash()
        self.release.kubectl("delete", "pvc", f"data-{lost.name}", "--wait=false")
        self.release.kubectl("delete", "pod", lost.name)
        self.release.wait_for_rollout()
        self.release.wait_for_health()
        after = self.release.members()
        self.assertEqual([name for name in after if after[name] != before[name]], [lost.name])

    def scale_up(self) -> None:
        pods = self.kubelet.pods()
        self.release.helm("upgrade", replicaCount=5)
        self.release.wait_for_rollout()
        self.assertEqual([pod.exits for pod in pods], [[], [], []])

    def scale_down(self) -> None:
        self.former_members = self.release.members()
        self.release.seachange("members", "set", ",".join(names(3)), "--allow-degraded")
        # The kubelet restarts the removed nodes, which must not join again.
        removed = [self.kubelet.pod(name) for name in names(5)[3:]]
        self.kubelet.until("the removed nodes to exit twice", lambda: all(len(pod.exits) >= 2 for pod in removed))
        self.release.helm("upgrade", replicaCount=3)
        self.kubelet.until("the pods to be deleted", lambda: len(self.release.get("pods")["items"]) == 3)

    def scale_up_with_old_volumes(self) -> None:
        release = self.release
        self.assertTrue((volumes.claim_directory(release.get("pvc", f"data-{NAME}-4")) / "data/log").exists())
        release.helm("upgrade", replicaCount=5, reuseRemoved=True)
        release.wait_for_rollout()
        release.wait_for_health()
        after = release.members()
        self.assertEqual(sorted(name for name in after if after[name] != self.former_members[name]), names(5)[3:])
        with self.assertRaisesRegex(CommandError, "reuseRemoved"):
            release.helm("upgrade", replicaCount=3)
        release.helm("upgrade", replicaCount=5)

    def lose_everything_and_restore(self) -> None:
        release = self.release
        with self.assertRaisesRegex(CommandError, "restore.enabled"):
            release.helm("upgrade", restore={"enabled": True})
        backed_up = self.wait_for_backup()
        for pod in self.kubelet.pods():
            pod.crash()
        release.uninstall()
        with self.assertRaisesRegex(CommandError, "volume claim"):
            release.helm("install", restore={"enabled": True})
        old_claims = {f"data-{name}": self.contents(f"data-{name}") for name in names(5)}
        release.values["persistence"] = {"claimPrefix": "data-2"}
        self.restore_twice()

        release.helm("upgrade", bootstrap=False)
        self.kubelet.until("pod 0", lambda: len(self.kubelet.pods()) == 3 and self.client.addresses())
        self.assertEqual([pod.name for pod in self.kubelet.pods() if pod.is_ready], names(1))
        # The writer's old token is not accepted, so this list does not change until the access bootstrap.
        acknowledged = list(self.writer.acknowledged)
        release.bootstrap_access()
        restored = self.client.stored(self.client.addresses()[0])
        # The backup is asynchronous, so the writes of the last moments may be lost, but no earlier ones.
        survivors = [number for number in acknowledged if number in restored]
        self.assertGreaterEqual(len(survivors), backed_up)
        self.assertEqual(survivors, acknowledged[: len(survivors)])
        del self.writer.acknowledged[len(survivors) : len(acknowledged)]
        print(f"\n  {len(acknowledged) - len(survivors)} writes were not yet backed up", end="", file=sys.stderr)
        self.assertEqual(self.client.first_event(), self.first_event)
        release.seachange("resume")
        release.wait_for_rollout()
        self.assertEqual({claim: self.contents(claim) for claim in old_claims}, old_claims)
        release.kubectl("delete", "pvc", *old_claims)

    def contents(self, claim: str) -> dict:
        files = volumes.claim_directory(self.release.get("pvc", claim)).rglob("*")
        return {file: hashlib.sha256(file.read_bytes()).digest() for file in files if file.is_file()}

    def wait_for_backup(self) -> int:
        """Waits until the backup contains the writes that are acknowledged now, and returns their number."""
        count = len(self.writer.acknowledged)

        def statuses() -> list[dict]:
            return [json.loads(self.client.get(address, "/v1/status")) for address in self.client.addresses()]

        def backed_up() -> int:
            return max(status["backup"]["index"] or 0 for status in statuses())

        index = max(status["committed"] for status in statuses())
        self.kubelet.until(f"a backup of entry {index}", lambda: backed_up() >= index)
        return count

    def restore_twice(self) -> None:
        """Runs the restore Job, and checks that a second run fails without changing the volume."""
        release, claim = self.release, f"data-2-{NAME}-0"
        release.helm("install", restore={"enabled": True})
        self.assertTrue(release.wait_for_job("restore"))
        restored = self.contents(claim)
        release.uninstall()
        release.helm("install", restore={"enabled": True})
        self.assertFalse(release.wait_for_job("restore"))
        self.assertEqual(self.contents(claim), restored)
