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
    "tiering": {"url": "s3://events/a: b", "credentialsSecretName": "events", "keySecretName": "events-key"},
    "temporaryVolume": {"sizeLimit": "2Gi"},
    "kafka": {"enabled": True},
    "settings": {
        "cache_bytes": 1 << 30,
        "log": "info,node=debug",
        "backup_scrub_bytes": "10GiB",
        "backup_copy_offloaded": True,
        "tiering_scrub_bytes": 0,
    },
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
    "tiering": {"url": "gs://events", "instanceCredentials": True},
}
DRY_RUN = {
    "enabled": True,
    "dryRun": True,
    "beforeChange": 23_456_789,
    "sourceTieringUrl": "s3://old",
    "sourceTieringCredentialsSecretName": "old",
    "acceptLostEvents": True,
    "acceptDamagedLog": True,
    "ignoreDigests": True,
    "retrySeconds": 0,
    "json": True,
    "extraArgs": ["--color=never"],
}
# Every command has these flags, but a restore connects to no node.
GLOBAL_FLAGS = {"--help", "--ca", "--certificate", "--certificate-key", "--token-file", "--context"}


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


def environment(workload: Object) -> dict[str, str]:
    return {variable["name"]: variable.get("value") for variable in container(workload).get("env", [])}


def variables(objects: dict[str, Object]) -> dict[str, str]:
    return objects["ConfigMap"]["data"] | environment(objects["StatefulSet"])


def workloads(values: Object) -> list[Object]:
    """Returns the StatefulSet and the restore Job."""
    objects = validate({**SECURED, "restore": {"enabled": True, "from": "s3://a"}, **values})
    return [objects["StatefulSet"], objects["Job"]]


def volume(workload: Object, path: str) -> Object:
    """Returns the volume that contains a path."""
    mounts = container(workload)["volumeMounts"]
    (name,) = [mount["name"] for mount in mounts if f"{path}/".startswith(f"{mount['mountPath']}/")]
    (found,) = [item for item in workload["spec"]["template"]["spec"]["volumes"] if item["name"] == name]
    return found


def flags(command: str) -> set[str]:
    return set(re.findall(r"(?m)^ {2,6}(?:-\w, )?(--[a-z-]+)", run(BINARY, command, "--help")))


def as_flags(names: set[str]) -> set[str]:
    return {"-" + name.removeprefix("SEACHANGE").lower().replace("_", "-") for name in names}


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
        self.assertEqual(found["SEACHANGE_TIERING_SCRUB_BYTES"], "0")

    def test_every_variable_is_a_setting(self) -> None:
        names = {*variables(validate(EVERYTHING)), *variables(validate(INSTANCE_RESTORE))}
        self.assertEqual(as_flags(names - {"POD_NAME", "SEACHANGE_AT", "TMPDIR", "TZ"}) - flags("serve"), set())

    def test_restore_replaces_the_nodes(self) -> None:
        objects = validate({**EVERYTHING, "restore": RESTORE})
        self.assertEqual(objects["StatefulSet"]["spec"]["replicas"], 0)
        self.assertEqual(objects["PersistentVolumeClaim"]["metadata"]["name"], "data-db-seachange-0")
        self.assertIn("--to-index=12345678", container(objects["Job"])["args"])

    def test_values_match_the_restore_flags(self) -> None:
        used = set()
        for values in ({**EVERYTHING, "restore": RESTORE}, {**EVERYTHING, "restore": DRY_RUN}, INSTANCE_RESTORE):
            job = validate(values)["Job"]
            used |= {argument.split("=")[0] for argument in container(job)["args"][1:]}
            used |= as_flags(environment(job).keys() - {"TMPDIR", "TZ"})
        self.assertEqual(used, flags("restore") - GLOBAL_FLAGS)

    def test_restore_options_keep_their_values(self) -> None:
        job = validate({**EVERYTHING, "restore": {**DRY_RUN, "backoffLimit": 3}})["Job"]
        options = dict(argument.split("=", 1) for argument in container(job)["args"] if "=" in argument)
        self.assertEqual(options["--retry-seconds"], "0")
        self.assertEqual(options["--before-change"], "23456789")
        self.assertEqual(volume(job, options["--source-tiering-credentials-file"])["secret"]["secretName"], "old")
        self.assertEqual(job["spec"]["backoffLimit"], 3)

    def test_default_restore_accepts_no_loss(self) -> None:
        _, job = workloads({})
        self.assertEqual(container(job)["args"], ["restore", "--from=s3://a", "--data=/var/lib/seachange/data"])

    def test_dry_run_uses_disposable_volumes(self) -> None:
        objects = validate({**EVERYTHING, "restore": DRY_RUN})
        self.assertNotIn("PersistentVolumeClaim", objects)
        for path in ("/var/lib/seachange", "/tmp"):
            claim = volume(objects["Job"], path)["ephemeral"]["volumeClaimTemplate"]
            self.assertEqual(claim["spec"]["resources"]["requests"]["storage"], "20Gi")

    def test_tiering_reaches_nodes_and_job(self) -> None:
        for workload in workloads(EVERYTHING):
            found = environment(workload)
            self.assertEqual(found["SEACHANGE_TIERING_URL"], "s3://events/a: b")
            for name, secret in (("CREDENTIALS", "events"), ("KEY", "events-key")):
                source = volume(workload, found[f"SEACHANGE_TIERING_{name}_FILE"])
                self.assertEqual(source["secret"]["secretName"], secret)

    def test_tiering_settings_reach_the_job(self) -> None:
        settings = {"tiering_url": "s3://b", "tiering_key_file": "/key", "tiering_instance_credentials": "false"}
        for workload in workloads({"settings": settings}):
            self.assertEqual({key: environment(workload).get(f"SEACHANGE_{key.upper()}") for key in settings}, settings)

    def test_default_nodes_can_be_drained(self) -> None:
        (nodes,) = [workload for workload in workloads({}) if workload["kind"] == "StatefulSet"]
        self.assertNotIn("emptyDir", str(nodes))
        self.assertEqual(environment(nodes)["TMPDIR"], "/var/lib/seachange")

    def test_temporary_volume_is_configurable(self) -> None:
        claim = {"persistentVolumeClaim": {"claimName": "scratch"}}
        cases = [({"sizeLimit": "2Gi"}, {"emptyDir": {"sizeLimit": "2Gi"}})]
        for values, source in [*cases, ({"source": claim}, claim)]:
            for workload in workloads({"temporaryVolume": values}):
                self.assertEqual(volume(workload, environment(workload)["TMPDIR"]), {"name": "seachange-tmp", **source})

    def test_extra_values_take_precedence(self) -> None:
        extra = {"TMPDIR": "/tmp/own", "SEACHANGE_TIERING_URL": "s3://own"}
        values = {
            "settings": {"tiering_url": "s3://b"},
            "extraEnv": [{"name": name, "value": value} for name, value in extra.items()],
            "extraVolumes": [{"name": "tmp", "emptyDir": {}}],
            "extraVolumeMounts": [{"name": "tmp", "mountPath": "/tmp"}],
        }
        for workload in workloads(values):
            self.assertLessEqual(extra.items(), environment(workload).items())
            self.assertEqual(volume(workload, "/tmp")["name"], "tmp")

    def test_reused_values_need_no_new_defaults(self) -> None:
        """`helm upgrade --reuse-values` omits the defaults that the installed chart lacked, as null does."""
        absent = {"tiering": None, "temporaryVolume": None, "persistence": {"claimPrefix": None}}
        absent |= {"podAnnotations": None, "extraEnv": None}
        self.assertEqual(validate(SECURED | absent)["StatefulSet"]["spec"], validate(SECURED)["StatefulSet"]["spec"])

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
            ({"restore": {**RESTORE, "from": "s3://a", "beforeChange": 1}}, "restore.beforeChange"),
            ({"restore": {**RESTORE, "from": "s3://a", "sourceTieringUrl": "s3://b"}}, r"tiering\.url"),
            ({"restore": {**DRY_RUN, "from": "s3://a", "sourceTieringUrl": ""}}, "restore.sourceTieringUrl"),
            ({"restore": {"dryRun": True}}, "restore.enabled"),
            ({"restore": {"retrySeconds": 241}}, "240"),
            ({"tiering": {"url": "/events"}}, "tiering/url"),
            ({"tiering": {"keySecretName": "a"}}, r"tiering\.url"),
            ({"tiering": {"url": "s3://a"}, "settings": {"tiering_url": "s3://b"}}, "settings.tiering_url"),
            ({"tiering": {**EVERYTHING["tiering"], "instanceCredentials": True}}, "tiering.instanceCredentials"),
            ({"temporaryVolume": {"sizeLimit": "1Gi", "source": {"emptyDir": {}}}}, "temporaryVolume.source"),
            ({"persistence": {"claimPrefix": "tls"}}, "persistence/claimPrefix"),
        ]
        for values, named in cases:
            with self.subTest(values), self.assertRaisesRegex(CommandError, f"(?s)Error: .*{named}"):
                control_plane().helm("template", "db", CHART, values=SECURED | values)
