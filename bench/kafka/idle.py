"""The CPU time of an operation beside state that it does not use."""

import json
import shutil
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from struct import pack, unpack_from

from nodes import Node, cluster
from processes import connect
from protocol import FETCH, PRODUCE, batch, frame, receive, sized

COUNTER = Path(__file__).resolve().parents[2] / "apps/counter-wat"
OFFSET_COMMIT = 8
DELETE_RECORDS = 21
CONSUMER_GROUP_HEARTBEAT = 68
PARTITIONS = 20


def string(text: str) -> bytes:
    return pack(">h", len(text)) + text.encode()


def compact(text: str) -> bytes:
    """Encodes a short string for a flexible version."""
    return bytes([len(text) + 1]) + text.encode()


def topic(name: str, partitions: list[bytes]) -> bytes:
    return pack(">i", 1) + string(name) + pack(">i", len(partitions)) + b"".join(partitions)


class Client:
    """Each operation takes the number of the item that it creates or updates."""

    def __init__(self, node: Node, resources: ExitStack) -> None:
        self.node, self.resources, self.record = node, resources, sized(batch(1, 100))
        self.kafka = resources.enter_context(connect(node.addresses["kafka"]))
        self.http = resources.enter_context(closing(HTTPConnection(node.addresses["http"])))
        self.epochs: dict[int, int] = {}
        node.run("app", "install", COUNTER)
        for name, count in (("busy", 5001), ("idle", PARTITIONS)):
            node.run("topic", "create", name, f"--partitions={count}", "--config=cleanup.policy=compact")
        node.run("topic", "create", "flat", "--partitions=3001")
        node.run("access", "begin", "--data", node.data, "--write", token := node.data.with_name("token"))
        self.headers = {"Authorization": f"Bearer {token.read_text().strip()}", "Content-Type": "application/json"}

    def call(self, api: int, version: int, body: bytes, skipped: int = 0) -> None:
        self.kafka.sendall(frame(api, version, body))
        response = receive(self.kafka, int.from_bytes(receive(self.kafka, 4)))
        assert unpack_from(">h", response, 8 + skipped + len(topic("busy", []))) == (0,), response

    def request(self, method: str, path: str, body: object) -> bytes:
        self.http.request(method, path, json.dumps(body).encode(), self.headers)
        text = (response := self.http.getresponse()).read()
        assert response.status < 300, text
        return text

    def commit(self, number: int) -> None:
        offsets = [pack(">iqh", partition, 0, 0) for partition in range(PARTITIONS)]
        self.call(OFFSET_COMMIT, 2, string(f"group-{number}") + pack(">ihq", -1, 0, -1) + topic("busy", offsets))

    def heartbeat(self, number: int) -> None:
        """Joins a group of the consumer protocol, or sends a heartbeat that changes nothing."""
        if not self.epochs:
            self.request("PUT", "/v1/settings/consumer-session-seconds", {"value": 1800})
        epoch = self.epochs.get(number, 0)
        # The rebalance timeout, the topics, the assignor, the owned partitions and the tagged fields.
        rest = pack(">i4x", -1) if epoch else pack(">ib", 60_000, 2) + compact("idle") + b"\0\1\0"
        body = b"\0" + compact(f"group-{number}") + compact("m") + pack(">i2x", epoch) + rest
        self.kafka.sendall(frame(CONSUMER_GROUP_HEARTBEAT, 0, body))
        response = receive(self.kafka, int.from_bytes(receive(self.kafka, 4)))
        code, self.epochs[number] = unpack_from(">h3xi", response, 9)
        assert code == 0, response

    def produce(self, number: int) -> None:
        self.call(PRODUCE, 8, pack(">hhi", -1, -1, 60_000) + topic("busy", [pack(">i", number) + self.record]))

    def command(self, number: int) -> None:
        self.request("POST", "/v1/apps/counter/commands/count", str(number))

    def consumer(self, number: int) -> None:
        self.request("PUT", f"/v1/streams/counter.counted/consumers/c{number}", {"offset": 0})

    def token(self, number: int) -> None:
        self.request("POST", "/v1/tokens", {"principal": f"p{number}", "roles": ["client"]})

    def role(self, number: int) -> None:
        self.request("PUT", f"/v1/roles/r{number}", {"grants": ["see"]})

    def revoked_token(self, number: int) -> None:
        created = self.request("POST", "/v1/tokens", {"principal": f"p{number}", "roles": ["client"]})
        self.request("DELETE", f"/v1/tokens/{json.loads(created)['id']}", {})

    def trim(self, number: int) -> None:
        partition = pack(">i", number)
        self.call(PRODUCE, 8, pack(">hhi", -1, -1, 60_000) + topic("flat", [partition + self.record]))
        self.call(DELETE_RECORDS, 0, topic("flat", [partition + pack(">q", -1)]) + pack(">i", 60_000), skipped=12)

    def application(self, number: int) -> None:
        manifest = Path(shutil.copytree(COUNTER, self.node.data.with_name(f"app{number}")), "manifest.toml")
        text = manifest.read_text().replace('"counter"', f'"app{number}"')
        manifest.write_text(text.replace("counter.counted", f"app{number}.counted"))
        self.node.run("app", "install", manifest.parent)

    def fetcher(self, _: int) -> None:
        positions = [pack(">iqi", partition, 0, 1 << 20) for partition in range(PARTITIONS)]
        request = frame(FETCH, 4, pack(">iiiib", -1, 25_000, 1, 1 << 20, 0) + topic("idle", positions))
        self.resources.enter_context(connect(self.node.addresses["kafka"])).sendall(request * 10)

    def watcher(self, _: int) -> None:
        connection = self.resources.enter_context(closing(HTTPConnection(self.node.addresses["http"])))
        connection.request("GET", "/v1/watch", headers=self.headers)
        assert self.resources.enter_context(connection.getresponse()).status == 200


Operation = Callable[[Client, int], None]
# The operation that adds an idle item, the measured operation, and the two numbers of items.
CASES: dict[str, tuple[Operation, Operation, int, int]] = {
    "Kafka groups": (Client.commit, Client.commit, 100, 3000),
    "Kafka groups with a member": (Client.heartbeat, Client.heartbeat, 10, 1000),
    "Compacted partitions": (Client.produce, Client.produce, 500, 5000),
    "Waiting Kafka consumers": (Client.fetcher, Client.produce, 20, 200),
    "Tokens": (Client.token, Client.command, 100, 1000),
    "Roles": (Client.role, Client.command, 100, 1000),
    "Tokens, while one is replaced": (Client.token, Client.revoked_token, 100, 1000),
    "Roles, while one is changed": (Client.role, Client.role, 100, 1000),
    "Trimmed partitions": (Client.trim, Client.trim, 300, 3000),
    "Stream consumers": (Client.consumer, Client.consumer, 90, 900),
    "Applications": (Client.application, Client.command, 10, 100),
    "Watchers": (Client.watcher, Client.command, 20, 200),
}


def measure(binary: Path, place: Path, seconds: int, case: str) -> list[float]:
    """Returns the node's CPU microseconds per operation, with few and with many idle items."""
    add, operation, few, many = CASES[case]
    with ExitStack() as resources:
        clients = [Client(resources.enter_context(cluster(binary, place, 1)), resources) for _ in range(2)]
        for client, items in zip(clients, (few, many), strict=True):
            for number in range(1, items + 1):
                add(client, number)
        spent, counts = [0.0, 0.0], [0, 0]
        # The nodes take turns, so that a change in the machine's speed affects both.
        for turn in [0, 1, 1, 0] * (2 * seconds):
            client = clients[turn]
            client.http.close()
            before, deadline = client.node.cpu_seconds(), time.monotonic() + 0.25
            while time.monotonic() < deadline:
                operation(client, 0)
                counts[turn] += 1
            spent[turn] += client.node.cpu_seconds() - before
    return [cpu / count * 1e6 for cpu, count in zip(spent, counts, strict=True)]
