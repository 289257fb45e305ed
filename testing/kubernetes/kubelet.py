"""Stands in for the scheduler, the kubelet and the cluster's DNS server, for the pods of one namespace."""

import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TypeVar

import sandbox
from control_plane import ControlPlane, Object
from pod import Pod

T = TypeVar("T")

NODE = "machine"


class Kubelet:
    def __init__(self, api: ControlPlane, namespace: str) -> None:
        self._api, self._namespace = api, namespace
        # Every pod that was ever started, by uid, in order.
        self.history: dict[str, Pod] = {}
        # The addresses of each Service's ready endpoints, by the Service's name.
        self.endpoints: dict[str, list[str]] = {}
        # The lowest number of ready pods since a test last set this field.
        self.fewest_ready = 0
        self._stopping = threading.Event()
        api.request("POST", "/api/v1/nodes", {"metadata": {"name": NODE}})
        self._threads = ThreadPoolExecutor(max_workers=64)
        self._tasks: list[Future[None]] = []
        self._loop = self._threads.submit(self._run)

    def pod(self, name: str) -> Pod:
        """Returns the most recent pod with this name."""
        return [pod for pod in list(self.history.values()) if pod.name == name][-1]

    def pods(self) -> list[Pod]:
        """Returns the pods that have not been deleted."""
        return [pod for pod in list(self.history.values()) if not pod.deleted.is_set()]

    def until(self, what: str, condition: Callable[[], T | None]) -> T:
        """Like `sandbox.until`, but raises the exception of any background thread that has failed."""

        def checked() -> T | None:
            for task in [self._loop, *self._tasks]:
                if task.done():
                    task.result()
            return condition()

        return sandbox.until(what, checked)

    def stop(self) -> None:
        self._stopping.set()
        self._loop.exception()
        for pod in self.pods():
            pod.crash()
            pod.deleted.set()
        self._threads.shutdown()

    def _run(self) -> None:
        while not self._stopping.wait(0.3):
            self._synchronize(self._api.request("GET", f"/api/v1/namespaces/{self._namespace}/pods")["items"])
            self._publish_endpoints()
            self.fewest_ready = min(self.fewest_ready, sum(pod.is_ready for pod in self.pods()))

    def _synchronize(self, pods: list[Object]) -> None:
        wanted = {pod["metadata"]["uid"]: pod for pod in pods if "deletionTimestamp" not in pod["metadata"]}
        for uid in self.history.keys() - wanted.keys():
            self.history[uid].deleted.set()
        for uid in wanted.keys() - self.history.keys():
            name = wanted[uid]["metadata"]["name"]
            binding = {"metadata": {"name": name}, "target": {"kind": "Node", "name": NODE}}
            self._api.request("POST", f"/api/v1/namespaces/{self._namespace}/pods/{name}/binding", binding)
            self.history[uid] = Pod(self._api, wanted[uid])
            self._tasks.append(self._threads.submit(self.history[uid].run))

    def _publish_endpoints(self) -> None:
        """Derives host names from the EndpointSlices. Without kube-proxy, every Service resolves to its pods."""
        path = f"/apis/discovery.k8s.io/v1/namespaces/{self._namespace}/endpointslices"
        records = []
        endpoints: dict[str, list[str]] = {}
        for endpoint_slice in self._api.request("GET", path)["items"]:
            service = endpoint_slice["metadata"]["labels"]["kubernetes.io/service-name"]
            domain = f"{service}.{self._namespace}.svc.cluster.local"
            for endpoint in endpoint_slice["endpoints"] or []:
                if endpoint["conditions"]["ready"]:
                    (address,) = endpoint["addresses"]
                    endpoints.setdefault(service, []).append(address)
                    records.append((address, domain))
                    if "hostname" in endpoint:
                        records.append((address, f"{endpoint['hostname']}.{domain}"))
        self.endpoints = endpoints
        sandbox.publish(records)
