"""Validates the chart's objects against the API server, and checks which values the chart rejects."""

import json
import re
import unittest

from control_plane import CHART, Object, control_plane
from sandbox import BINARY, CommandError, run

NAMESPACE = "validation"
SECURED = {"tls": {"secretName": "tls"}}
EVERYTHING = {
    "clusterDomain": "example.test",
    "replicaCount": 5,
    "imagePullSecrets": [{"name": "registry"}],
    "tls": {"secretName": "tls", "peerNames": ["*.a.test", "b.test"], "clientFacingSecretName": "public"},
    "backup": {
        "url": "s3://bucket/a: b",
        "credentialsSecretName": "credentials",
        "keySecretName": "key",
        "retainHours": 1_000_000,
        "allowOtherClusters": True,
    },
    "kafka": {"enabled": True},
    "settings": {"cache_bytes": 1 << 30, "log": "info,node=debug"},
    "updateStrategy": "OnDelete",
    "persistence": {"storageClassName": "fast"},
    "service": {"type": "LoadBalancer", "annotations": {"a": "b"}},
    "serviceAccount": {"annotations": {"a": "b"}},
    "serviceMonitor": {"enabled": True, "tokenSecretName": "token", "labels": {"release": "prometheus"}},
    "podAntiAffinity": "preferred",
    "nodeAffinity": {
        "requiredDuringSchedulingIgnoredDuringExecution": {
            "nodeSelectorTerms": [{"matchExpressions": [{"key": "disk", "operator": "Exists"}]}]
        }
    },
    "nodeSelector": {"pool": "data"},
    "tolerations": [{"key": "data", "operator": "Exists"}],
    "topologySpreadConstraints": [
        {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {}}
    ],
    "priorityClassName": "high",
    "podAnnotations": {"a": "b"},
    "podLabels": {"a": "b"},
    "extraEnv": [{"name": "TZ", "value": "UTC"}],
    "extraVolumes": [{"name": "extra", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "extra", "mountPath": "/extra"}],
}
RESTORE = {"enabled": True, "cluster": "0123456789abcdef", "toIndex": 12_345_678, "keepTokens": True, "resetTls": True}
INSTANCE_RESTORE = {
    **SECURED,
    "backup": {"url": "gs://bucket", "instanceCredentials": True},
    "restore": {"enabled": True, "from": "gs://other", "epoch": "1", "toTime": "2026-01-02T03:04:05Z"},
}


def setUpModule() -> None:
    control_plane().create_namespace(NAMESPACE)


def validate(values: Object) -> dict[str, Object]:
    """Returns the objects that the API server would store, by kind. Unknown fields and warnings are errors."""
    api = control_plane()
    api.helm("lint", "--strict", CHART, values=values)
    manifest = api.helm("template", "db", CHART, "--namespace", NAMESPACE, values=values)
    flags = ["--dry-run=server", "--validate=strict", "--warnings-as-errors", "--output=json", "--filename=-"]
    objects = json.loads(api.kubectl("apply", "--server-side", *flags, stdin=manifest))["items"]
    return {item["kind"]: item for item in objects}


def container(workload: Object) -> Object:
    return workload["spec"]["template"]["spec"]["containers"][0]


def variables(objects: dict[str, Object]) -> dict[str, str]:
    own = {variable["name"]: variable.get("value") for variable in container(objects["StatefulSet"])["env"]}
    return objects["ConfigMap"]["data"] | own


def flags(command: str) -> set[str]:
    return set(re.findall(r"--[a-z-]+", run(BINARY, command, "--help")))


class ChartTest(unittest.TestCase):
    def test_default_objects_are_valid(self) -> None:
        objects = validate(SECURED)
        self.assertEqual(set(objects), {"ConfigMap", "PodDisruptionBudget", "Service", "ServiceAccount", "StatefulSet"})
        version = run(BINARY, "--version").split()[1]
        self.assertEqual(container(objects["StatefulSet"])["image"], f"seachange:{version}")

    def test_insecure_single_node_uses_plaintext(self) -> None:
        values = {"insecureNetwork": True, "replicaCount": 1, "allowOutage": True, "serviceMonitor": {"enabled": True}}
        objects = validate(values)
        self.assertEqual(container(objects["StatefulSet"])["readinessProbe"]["httpGet"]["scheme"], "HTTP")
        self.assertNotIn("tlsConfig", objects["ServiceMonitor"]["spec"]["endpoints"][0])

    def test_values_keep_their_text(self) -> None:
        found = variables(validate(EVERYTHING))
        self.assertEqual(found["SEACHANGE_CACHE_BYTES"], "1073741824")
        self.assertEqual(found["SEACHANGE_BACKUP_RETAIN_HOURS"], "1000000")
        self.assertEqual(found["SEACHANGE_BACKUP_URL"], "s3://bucket/a: b")
        self.assertEqual(found["SEACHANGE_PEER_NAMES"], "*.a.test,b.test")

    def test_every_variable_is_a_setting(self) -> None:
        names = {*variables(validate(EVERYTHING)), *variables(validate(INSTANCE_RESTORE))}
        settings = {name.removeprefix("SEACHANGE") for name in names - {"POD_NAME", "SEACHANGE_AT", "TZ"}}
        self.assertEqual({"-" + name.lower().replace("_", "-") for name in settings} - flags("serve"), set())

    def test_restore_replaces_the_nodes(self) -> None:
        objects = validate({**EVERYTHING, "restore": RESTORE})
        self.assertEqual(objects["StatefulSet"]["spec"]["replicas"], 0)
        self.assertEqual(objects["PersistentVolumeClaim"]["metadata"]["name"], "data-db-seachange-0")
        self.assertIn("--to-index=12345678", container(objects["Job"])["args"])

    def test_every_restore_flag_exists(self) -> None:
        jobs = [validate(values)["Job"] for values in ({**EVERYTHING, "restore": RESTORE}, INSTANCE_RESTORE)]
        used = {argument.split("=")[0] for job in jobs for argument in container(job)["args"][1:]}
        self.assertEqual(used - flags("restore"), set())

    def test_unsafe_values_are_rejected(self) -> None:
        cases = [
            ({"tls": {"secretName": ""}}, "insecureNetwork"),
            ({"replicaCount": 2}, "allowOutage"),
            ({"replicas": 5}, "replicas"),
            ({"fullnameOverride": "1st"}, "fullnameOverride"),
            ({"fullnameOverride": "a" * 53}, "fullnameOverride"),
            ({"settings": {"leave": True}}, "leave"),
            ({"settings": {"join": "a:1"}}, "join"),
            ({"extraEnv": [{"name": "SEACHANGE_LEAVE", "value": "true"}]}, "extraEnv"),
            ({"drainDelaySeconds": 60}, "terminationGracePeriodSeconds"),
            ({"backup": {"url": "/backups"}}, "url"),
            ({"backup": {"credentialsSecretName": "a", "instanceCredentials": True}}, "instanceCredentials"),
            ({"serviceMonitor": {"enabled": True}}, "tokenSecretName"),
            ({"restore": {"enabled": True}}, "restore.from"),
            ({"restore": {**RESTORE, "from": "s3://a", "toTime": "2026-01-02T03:04:05Z"}}, "restore.toIndex"),
        ]
        for values, named in cases:
            with self.subTest(values), self.assertRaisesRegex(CommandError, f"(?s)Error: .*{named}"):
                control_plane().helm("template", "db", CHART, values=SECURED | values)
