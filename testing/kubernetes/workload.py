"""A client that writes documents continuously, and records which writes were acknowledged."""

import http.client
import itertools
import json
import re
import socket
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass

from sandbox import until

DOCUMENTS = "/v1/collections/writes/documents"
FEED = "/v1/apps/documents/tables/writes/changes"
FEED_START = "/v1/streams/documents.writes.changes/records?from=0&limit=1"


@dataclass
class Client:
    """Sends HTTP requests to the addresses behind one host name."""

    host: str
    addresses: Callable[[], list[str]]
    tls: ssl.SSLContext | None = None
    token: str = ""

    def request(self, address: str, method: str, path: str, body: str | None = None, port: int = 7070) -> str | None:
        """Returns the body of a successful response, or None after any failure."""
        headers = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        connection = http.client.HTTPConnection(self.host, port)
        try:
            connection.sock = socket.create_connection((address, port), timeout=10)
            if self.tls:
                connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=self.host)
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response.read().decode() if response.status in (200, 201) else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def stored(self, address: str) -> set[int]:
        """Returns the numbers of the documents that a node has. Each must exist once, with the content it was given."""
        numbers, query = set(), ""
        while True:
            page = json.loads(self.get(address, f"{DOCUMENTS}?limit=1000{query}"))
            for item in page["documents"]:
                if item["document"] != {"number": int(item["id"])} or item["version"] != 1:
                    raise AssertionError(f"{address} has a document that was not written: {item}")
                numbers.add(int(item["id"]))
            if not page["more"]:
                return numbers
            query = f"&cursor={page['next']}"

    def offload_feed(self, seachange: Callable[..., str]) -> None:
        """Records the writes in a tiered stream, and waits until every node has evicted its first segment."""
        seachange("settings", "set", "stream-segment-bytes", "4KiB")
        seachange("settings", "set", "stream-local-retain-bytes", "1KiB")
        until("the feed", lambda: self.request(self.addresses()[0], "PUT", FEED))

        def has_evicted(address: str) -> bool:
            return self.metric(address, "tiering_offloaded_bytes") > self.metric(address, "tiering_local_bytes") + 8192

        until("offloaded segments", lambda: all(map(has_evicted, self.addresses())))

    def first_event(self) -> object:
        (event,) = json.loads(self.get(self.addresses()[0], FEED_START))["records"]
        return event

    def metric(self, address: str, name: str) -> float:
        found = re.search(rf"(?m)^seachange_{name} (\S+)", self.get(address, "/metrics"))
        return float(found[1]) if found else 0

    def get(self, address: str, path: str) -> str:
        """Repeats a GET request until it succeeds."""
        return until(f"{address} to serve {path}", lambda: self.request(address, "GET", path))


class Writer:
    """Writes numbered documents in order, through each address in turn. A failed write is not retried."""

    def __init__(self, client: Client) -> None:
        self.acknowledged: list[int] = []
        self.failures = 0
        self._client = client
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join()

    def missing(self) -> dict[str, list[int]]:
        """Waits for 20 more acknowledgements, and returns the acknowledged writes that each node lacks, if any."""
        count = len(self.acknowledged) + 20
        until("more acknowledged writes", lambda: len(self.acknowledged) >= count)
        expected = set(self.acknowledged)
        addresses = until("a ready node", self._client.addresses)
        missing = {address: sorted(expected - self._client.stored(address)) for address in addresses}
        return {address: numbers for address, numbers in missing.items() if numbers}

    def _run(self) -> None:
        for number in itertools.count():
            if self._stopping.wait(0.05):
                return
            if addresses := self._client.addresses():
                address = addresses[number % len(addresses)]
                if self._client.request(address, "PUT", f"{DOCUMENTS}/{number}", json.dumps({"number": number})):
                    self.acknowledged.append(number)
                else:
                    self.failures += 1
