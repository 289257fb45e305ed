"""Runs a container's HTTP probes with the thresholds and periods of its specification."""

import http.client
import ssl
import time

from control_plane import Object

# A kubelet does not verify certificates.
_UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
_UNVERIFIED.check_hostname = False
_UNVERIFIED.verify_mode = ssl.CERT_NONE


class Probe:
    def __init__(self, container: Object, kind: str, address: str) -> None:
        self._spec = container.get(kind)
        self._ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
        self._address = address
        self._due = 0.0
        self._failures = 0
        # None until the probe has succeeded or reached its failure threshold. An absent probe always passes.
        self.passes: bool | None = None if self._spec else True

    def poll(self) -> bool | None:
        """Sends a request if one is due, and returns `passes`."""
        if self._spec and time.monotonic() >= self._due:
            self._due = time.monotonic() + self._spec["periodSeconds"]
            self._failures = 0 if self._succeeds(self._spec) else self._failures + 1
            if self._failures == 0:
                self.passes = True
            elif self._failures >= self._spec["failureThreshold"]:
                self.passes = False
        return self.passes

    def _succeeds(self, spec: Object) -> bool:
        request, timeout = spec["httpGet"], spec["timeoutSeconds"]
        port = self._ports.get(request["port"], request["port"])
        connection = http.client.HTTPConnection(self._address, port, timeout=timeout)
        if request["scheme"] == "HTTPS":
            connection = http.client.HTTPSConnection(self._address, port, timeout=timeout, context=_UNVERIFIED)
        try:
            connection.request("GET", request["path"])
            return 200 <= connection.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()
