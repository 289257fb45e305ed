"""A Helm release of the chart, with the operations that docs/guides/kubernetes.md describes."""

import base64
import itertools
import json
import socket
import ssl
from pathlib import Path

from control_plane import CHART, ControlPlane, Object
from kubelet import Kubelet
from sandbox import BINARY, WORK, run
from workload import Client

NAME = "seachange"
NAMESPACE = "production"
HOST = f"{NAME}.{NAMESPACE}.svc.cluster.local"
NODE_HOSTS = [f"*.{NAME}-nodes.{NAMESPACE}.svc.cluster.local", HOST, "localhost"]


class Release:
    def __init__(self, api: ControlPlane, values: Object) -> None:
        self.api, self.values = api, values
        api.create_namespace(NAMESPACE)
        self.kubelet = Kubelet(api, NAMESPACE)
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.client = Client(HOST, lambda: self.kubelet.endpoints.get(NAME, []), self._tls)

    def kubectl(self, *arguments: str | Path, stdin: str = "") -> str:
        return self.api.kubectl("--namespace", NAMESPACE, *arguments, stdin=stdin)

    def get(self, *arguments: str) -> Object:
        found: Object = json.loads(self.kubectl("get", *arguments, "--output=json"))
        return found

    def apply(self, kind: str, name: str, **fields: Object) -> None:
        manifest = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, **fields}
        self.kubectl("apply", "--filename=-", stdin=json.dumps(manifest))

    def secret(self, name: str, key: str) -> str:
        return base64.b64decode(self.get("secret", name)["data"][key]).decode()

    def issue_certificate(self, secret: str, authority: str, name: str, hosts: list[str]) -> bytes:
        """Stores a new certificate in a Secret, and returns it as DER. The client trusts each new CA."""
        directory = WORK / "certs" / authority
        if not directory.exists():
            run(BINARY, "cert", "create-ca", "--name", authority, "--directory", directory)
            self._tls.load_verify_locations(directory / "ca.crt")
        run(BINARY, "cert", "create-node", name, *(f"--host={host}" for host in hosts), "--directory", directory)
        files = {"tls.crt": f"{name}.crt", "tls.key": f"{name}.key", "ca.crt": "ca.crt"}
        data = {key: (directory / file).read_text() for key, file in files.items()}
        self.apply("Secret", secret, stringData=data)
        return ssl.PEM_cert_to_DER_cert(data["tls.crt"])

    def presented_certificates(self) -> set[bytes | None]:
        """Returns the certificates that a client sees on the HTTP and Kafka ports of the ready nodes."""
        found = set()
        for listener in itertools.product(self.client.addresses(), (7070, 9092)):
            with self._tls.wrap_socket(socket.create_connection(listener), server_hostname=HOST) as connection:
                found.add(connection.getpeercert(binary_form=True))
        return found

    def helm(self, command: str, *flags: str, **overrides: object) -> str:
        """Runs `helm install`, `upgrade` or `template`. Like `--set`, the overrides apply only to this command."""
        return self.api.helm(command, NAME, CHART, "--namespace", NAMESPACE, *flags, values=self.values | overrides)

    def uninstall(self) -> None:
        self.api.helm("uninstall", NAME, "--namespace", NAMESPACE)
        self.kubelet.until("the pods to be deleted", lambda: not self.get("pods")["items"])

    def seachange(self, *arguments: str) -> str:
        """Runs the command-line tool in pod 0, with the administrator's token if there is one."""
        token = ["--token-file", "/dev/stdin"] if self.client.token else []
        container = self.kubelet.pod(f"{NAME}-0").container
        return container.exec("seachange", *arguments, *token, stdin=self.client.token)

    def bootstrap_access(self) -> None:
        container = self.kubelet.pod(f"{NAME}-0").container
        self.client.token = container.exec("seachange", "access", "bootstrap").strip()

    def members(self) -> dict[str, int]:
        """Returns the id of each member, by name. Fails unless all are voters with distinct names."""
        members = json.loads(self.seachange("members", "list", "--json"))["members"]
        voters = {member["name"]: member["node"] for member in members if member["voter"]}
        if len(voters) != len(members):
            raise AssertionError(f"the cluster has learners or duplicate names: {members}")
        return voters

    def wait_for_rollout(self) -> None:
        """Waits until every replica runs the current pod template and is ready."""

        def is_complete() -> bool:
            found = self.api.request("GET", f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{NAME}")
            status, replicas = found["status"], found["spec"]["replicas"]
            counts = [status.get(field) for field in ("replicas", "updatedReplicas", "readyReplicas")]
            # The status lags behind a pod that has just been deleted or has crashed.
            counts += [sum(pod.is_ready for pod in self.kubelet.pods()), len(self.client.addresses())]
            return status.get("observedGeneration") == found["metadata"]["generation"] and set(counts) == {replicas}

        self.kubelet.until("the rollout", is_complete)

    def wait_for_health(self) -> None:
        command = ["seachange", "status", "--check", "--token-file", "/dev/stdin"]
        container = self.kubelet.pod(f"{NAME}-0").container
        self.kubelet.until("a healthy cluster", lambda: container.succeeds(*command, stdin=self.client.token))

    def wait_for_job(self, suffix: str) -> bool:
        """Waits for a Job to end, and returns whether it succeeded."""

        def ended() -> set[str]:
            conditions = self.get("job", f"{NAME}-{suffix}")["status"].get("conditions", [])
            return {condition["type"] for condition in conditions} & {"Complete", "Failed"}

        return self.kubelet.until(f"the {suffix} Job", ended) == {"Complete"}
