"""Runs the single container of a Pod object as a process, and reports the pod's status to the API server."""

import re
import subprocess
import threading
import time
import urllib.error

import volumes
from container import ENTRYPOINT, Container, Mount
from control_plane import ControlPlane, Object
from probes import Probe
from sandbox import WORK, Network

RESTART_DELAY_SECONDS = 5


def expand(text: str, environment: dict[str, str]) -> str:
    """Replaces each $(NAME) that refers to a defined variable."""
    return re.sub(r"\$\((\w+)\)", lambda match: environment.get(match[1], match[0]), text)


class Pod:
    def __init__(self, api: ControlPlane, pod: Object) -> None:
        self.metadata, self.spec = pod["metadata"], pod["spec"]
        self.name: str = self.metadata["name"]
        (self.container_spec,) = self.spec["containers"]
        self.deleted = threading.Event()
        self.is_ready = False
        # The exit status of each run of the container. A negative value is a signal.
        self.exits: list[int] = []
        self._api = api
        self._namespace = f"/api/v1/namespaces/{self.metadata['namespace']}"
        self._secrets = WORK / "secrets" / self.metadata["uid"]
        self._status: Object = {}
        self._process: subprocess.Popen[bytes] | None = None
        self._crashed = False
        self.network = Network()
        security = self.spec["securityContext"]
        user = f"{security['runAsUser']}:{security['runAsGroup']}"
        self.container = Container(self.name, self.network, self._mounts(), user, str(security.get("fsGroup", "")))

    def run(self) -> None:
        """Runs the container according to its restart policy until the pod is deleted, and completes the deletion."""
        while not self.deleted.is_set():
            self._run_container()
            if self.spec["restartPolicy"] == "Never":
                break
            self.deleted.wait(None if self._crashed else RESTART_DELAY_SECONDS)
        self._report("Succeeded" if self.exits[-1:] == [0] else "Failed")
        self.deleted.wait()
        self.network.remove()
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}}
        try:
            self._api.request("DELETE", f"{self._namespace}/pods/{self.name}", options)
        except urllib.error.HTTPError as error:
            # A pod that has ended is deleted without a grace period, so it may be gone or replaced already.
            if error.code not in (404, 409):
                raise

    def crash(self) -> None:
        """Kills the container and does not restart it, as if its machine had been lost."""
        self._crashed = True
        if self._process:
            self._process.kill()
            self._process.wait()

    def refresh_secrets(self) -> None:
        for volume in self.spec["volumes"]:
            if source := volume.get("secret"):
                secret = self._api.request("GET", f"{self._namespace}/secrets/{source['secretName']}")
                directory = self._secrets / volume["name"]
                volumes.project_secret(directory, secret, source["defaultMode"], self.spec["securityContext"])

    def _mounts(self) -> list[Mount]:
        self.refresh_secrets()
        sources = {}
        for volume in self.spec["volumes"]:
            if "secret" in volume:
                sources[volume["name"]] = self._secrets / volume["name"]
                continue
            if "emptyDir" in volume or "ephemeral" in volume:
                sources[volume["name"]] = WORK / "volumes" / f"{self.name}-{volume['name']}-{self.metadata['uid']}"
                sources[volume["name"]].mkdir(parents=True)
                volumes.apply_fs_group(sources[volume["name"]], self.spec["securityContext"])
                continue
            path = f"{self._namespace}/persistentvolumeclaims/{volume['persistentVolumeClaim']['claimName']}"
            claim = self._api.request("PATCH", f"{path}/status", {"status": {"phase": "Bound"}})
            sources[volume["name"]] = volumes.claim_directory(claim)
            volumes.apply_fs_group(sources[volume["name"]], self.spec["securityContext"])
        mounts = self.container_spec["volumeMounts"]
        return [Mount(sources[mount["name"]], mount["mountPath"], mount.get("readOnly", False)) for mount in mounts]

    def _environment(self) -> dict[str, str]:
        environment: dict[str, str] = {}
        for source in self.container_spec.get("envFrom", []):
            path = f"{self._namespace}/configmaps/{source['configMapRef']['name']}"
            environment |= self._api.request("GET", path)["data"]
        for variable in self.container_spec.get("env", []):
            if "valueFrom" in variable:
                field = variable["valueFrom"]["fieldRef"]["fieldPath"].removeprefix("metadata.")
                environment[variable["name"]] = self.metadata[field]
            else:
                environment[variable["name"]] = expand(variable.get("value", ""), environment)
        return environment

    def _run_container(self) -> None:
        environment = self._environment()
        command = self.container_spec.get("command", [ENTRYPOINT]) + self.container_spec["args"]
        process = self._process = self.container.start([expand(word, environment) for word in command], environment)
        kinds = ("startupProbe", "livenessProbe", "readinessProbe")
        startup, liveness, readiness = (Probe(self.container_spec, kind, self.network.address) for kind in kinds)
        while process.poll() is None and not self.deleted.is_set():
            self._report("Running")
            if not startup.passes:
                if startup.poll() is False:
                    break
            elif liveness.poll() is False:
                break
            else:
                self.is_ready = bool(readiness.poll())
            time.sleep(0.2)
        self.is_ready = False
        process.terminate()
        try:
            process.wait(self.spec["terminationGracePeriodSeconds"])
        except subprocess.TimeoutExpired:
            process.kill()
        self.exits.append(process.wait())
        self._report("Running")

    def _report(self, phase: str) -> None:
        address = self.network.address
        ready = {"type": "Ready", "status": str(self.is_ready)}
        status = {"phase": phase, "podIP": address, "podIPs": [{"ip": address}], "conditions": [ready]}
        if status != self._status:
            self._status = status
            self._api.request("PATCH", f"{self._namespace}/pods/{self.name}/status", {"status": status})
