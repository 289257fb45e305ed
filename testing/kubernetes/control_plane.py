"""A real Kubernetes control plane: etcd, kube-apiserver and kube-controller-manager."""

import functools
import json
import os
import secrets
import ssl
import subprocess
import urllib.request
from pathlib import Path
from typing import Any

import sandbox
from sandbox import GATEWAY, REPOSITORY, TIMEOUT_SECONDS, WORK, run, until

Object = dict[str, Any]

CHART = REPOSITORY / "deploy/helm/seachange"
# The ports are fixed, but private to the network namespace.
SERVER = "https://127.0.0.1:6443"
CONTROLLERS = "statefulset,job,disruption,endpointslice,garbagecollector,pvc-protection"
# Accepts any ServiceMonitor. SERVICE_MONITOR_CRD can name the Prometheus Operator's definition instead.
SERVICE_MONITOR_CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "servicemonitors.monitoring.coreos.com"},
    "spec": {
        "group": "monitoring.coreos.com",
        "scope": "Namespaced",
        "names": {"kind": "ServiceMonitor", "plural": "servicemonitors"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}


class ControlPlane:
    def __init__(self) -> None:
        sandbox.enter()
        self._directory = WORK / "control-plane"
        self._directory.mkdir()
        self._token = secrets.token_hex()
        self._certificate = self._directory / "apiserver.crt"
        self._kubeconfig = self._directory / "kubeconfig"
        self._processes: list[subprocess.Popen[bytes]] = []
        self._start_api_server()
        self._write_kubeconfig()
        until("the API server", self._is_ready)
        self._spawn(
            "kube-controller-manager",
            f"--kubeconfig={self._kubeconfig}",
            f"--controllers={CONTROLLERS}",
            "--leader-elect=false",
            "--secure-port=0",
        )
        definition = os.environ.get("SERVICE_MONITOR_CRD", "-")
        self.kubectl("create", "--filename", definition, stdin=json.dumps(SERVICE_MONITOR_CRD))
        until("the ServiceMonitor resource", lambda: "servicemonitors" in self.kubectl("api-resources"))

    def _spawn(self, *command: str) -> None:
        with (WORK / "logs" / f"{command[0]}.log").open("ab") as log:
            self._processes.append(subprocess.Popen(command, stdout=log, stderr=log, cwd=self._directory))

    def _start_api_server(self) -> None:
        (self._directory / "tokens.csv").write_text(f"{self._token},admin,admin,system:masters\n")
        run("openssl", "genrsa", "-out", self._directory / "accounts.key", "2048")
        self._spawn("etcd", "--data-dir=etcd")
        self._spawn(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            "--bind-address=127.0.0.1",
            f"--advertise-address={GATEWAY}",
            f"--cert-dir={self._directory}",
            "--token-auth-file=tokens.csv",
            "--service-cluster-ip-range=10.96.0.0/16",
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
        )

    def _write_kubeconfig(self) -> None:
        cluster = {"server": SERVER, "certificate-authority": str(self._certificate)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self._kubeconfig.touch(mode=0o600)
        self._kubeconfig.write_text(json.dumps(config))
        # Keeps the clients away from the user's own configuration and caches.
        os.environ["KUBECONFIG"] = str(self._kubeconfig)
        for variable in ("KUBECACHEDIR", "HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME"):
            os.environ[variable] = str(self._directory / variable.lower())

    def _is_ready(self) -> bool:
        try:
            self.request("GET", "/api/v1/namespaces/default")
        except OSError:
            return False
        return True

    @functools.cached_property
    def _tls(self) -> ssl.SSLContext:
        return ssl.create_default_context(cafile=self._certificate)

    def request(self, method: str, path: str, body: Object | None = None) -> Object:
        """Calls the API. An unsuccessful status raises `urllib.error.HTTPError`."""
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": content_type}
        data = None if body is None else json.dumps(body).encode()
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self._tls)
        )
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        with opener.open(request, timeout=TIMEOUT_SECONDS) as response:
            result: Object = json.load(response)
        return result

    def kubectl(self, *arguments: str | Path, stdin: str = "") -> str:
        return run("kubectl", *arguments, stdin=stdin)

    def helm(self, *arguments: str | Path, values: Object | None = None) -> str:
        if values is None:
            return run("helm", *arguments)
        return run("helm", *arguments, "--values", "-", stdin=json.dumps(values))

    def create_namespace(self, name: str) -> None:
        """Creates a namespace that admits only pods that meet the restricted Pod Security Standard."""
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        self.request("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})


@functools.cache
def control_plane() -> ControlPlane:
    """Returns the control plane of all tests, which runs until the test process exits."""
    return ControlPlane()
