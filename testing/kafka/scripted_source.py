"""A read-only Kafka broker on loopback, for logs and groups that only Kafka or Redpanda would have."""

import gzip
import socketserver
import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from struct import pack, unpack
from typing import Self, cast

TRANSACTIONAL, CONTROL = 0x10, 0x20
GZIP = 1
ABORT, COMMIT = 0, 1
TOPIC, BROKER = 2, 4


@dataclass
class Batch:
    last: int
    data: bytes


def varint(number: int) -> bytes:
    number, encoded = number << 1 ^ number >> 63, b""
    while number > 127:
        number, encoded = number >> 7, encoded + bytes([number & 127 | 128])
    return encoded + bytes([number])


def crc32c(data: bytes) -> int:
    value = 0xFFFFFFFF
    for byte in data:
        value ^= byte
        for _ in range(8):
            value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
    return value ^ 0xFFFFFFFF


def batch(offsets: range, records: dict[int, tuple[bytes, bytes]], attributes: int = 0, producer: int = -1) -> Batch:
    """Encodes the keys and values in `records`, which need not have all of the offsets."""

    def sized(data: bytes) -> bytes:
        return varint(len(data)) + data

    body = b"".join(
        sized(b"\0\0" + varint(offset - offsets.start) + sized(key) + sized(value) + b"\0")
        for offset, (key, value) in records.items()
    )
    now, sequence = int(time.time() * 1000), min(producer, 0)
    rest = pack(">hiqqqhii", attributes, len(offsets) - 1, now, now, producer, sequence, sequence, len(records))
    rest += gzip.compress(body) if attributes & GZIP else body
    return Batch(offsets[-1], pack(">qiibI", offsets.start, len(rest) + 9, 0, 2, crc32c(rest)) + rest)


def control(offset: int, kind: int, producer: int = -1) -> Batch:
    attributes = CONTROL | (TRANSACTIONAL if producer >= 0 else 0)
    return batch(range(offset, offset + 1), {offset: (pack(">hh", 0, kind), bytes(6))}, attributes, producer)


def text(value: str) -> bytes:
    return pack(">h", len(value)) + value.encode()


def array(items: Iterable[bytes]) -> bytes:
    items = list(items)
    return pack(">i", len(items)) + b"".join(items)


@dataclass
class ScriptedSource:
    """Serves one topic with one partition. Every group has committed offset 0 in it."""

    topic: str
    batches: list[Batch] = field(default_factory=list)
    # The end offset, if it does not follow the last batch.
    end: int | None = None
    # The producer and the first offset of each aborted transaction.
    aborted: list[tuple[int, int]] = field(default_factory=list)
    configs: dict[str, str] = field(default_factory=dict)
    settings: dict[str, str] = field(default_factory=dict)
    group_types: dict[str, str] = field(default_factory=dict)
    # The principals that may read the topic.
    readers: list[str] = field(default_factory=list)

    def __enter__(self) -> Self:
        respond = self._respond

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                while request := self.rfile.read(int.from_bytes(self.rfile.read(4))):
                    response = request[4:8] + respond(request)
                    self.wfile.write(pack(">i", len(response)) + response)

        self._server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True
        host, port = cast("tuple[str, int]", self._server.server_address)
        self.brokers, self._endpoint = f"{host}:{port}", pack(">i", 1) + text(host) + pack(">i", port)
        threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()

    def _respond(self, request: bytes) -> bytes:
        key, _, _, client_bytes = unpack(">hhih", request[:10])
        body, throttle = request[10 + max(client_bytes, 0) :], pack(">i", 0)
        apis: dict[int, tuple[int, Callable[[], bytes]]] = {
            1: (4, lambda: throttle + self._fetch(unpack(">q", body[-12:-4])[0])),
            2: (2, lambda: throttle + self._list_offsets(unpack(">q", body[-8:])[0])),
            3: (4, lambda: throttle + self._metadata()),
            9: (2, lambda: self._of_partition(pack(">q", 0) + text("") + bytes(2)) + bytes(2)),
            10: (0, lambda: bytes(2) + self._endpoint),
            15: (0, lambda: array([bytes(2) + body[4:] + text("Dead") + text("") + text("") + array([])])),
            16: (5, lambda: b"\0" + throttle + self._list_groups()),
            29: (1, lambda: throttle + self._describe_acls()),
            32: (1, lambda: throttle + self._describe_configs(body[4])),
        }
        if key in apis:
            return apis[key][1]()
        return bytes(2) + array(pack(">hhh", api, version, version) for api, (version, _) in apis.items())

    def _of_partition(self, fields: bytes) -> bytes:
        return array([text(self.topic) + array([pack(">i", 0) + fields])])

    def _end(self) -> int:
        return self.end or max((batch.last + 1 for batch in self.batches), default=0)

    def _fetch(self, offset: int) -> bytes:
        records = b"".join(batch.data for batch in self.batches if batch.last >= offset)
        aborted = array(pack(">qq", *transaction) for transaction in self.aborted)
        offsets = pack(">hqq", 0, self._end(), self._end())
        return self._of_partition(offsets + aborted + pack(">i", len(records)) + records)

    def _list_offsets(self, timestamp: int) -> bytes:
        return self._of_partition(pack(">hqq", 0, -1, 0 if timestamp == -2 else self._end()))

    def _metadata(self) -> bytes:
        topic = bytes(2) + text(self.topic) + b"\0" + array([pack(">hiiiiii", 0, 0, 1, 1, 1, 1, 1)])
        return array([self._endpoint + pack(">h", -1)]) + text("scripted") + pack(">i", 1) + array([topic])

    def _list_groups(self) -> bytes:
        def compact(*values: str) -> bytes:
            return b"".join(bytes([len(value) + 1]) + value.encode() for value in values)

        groups = [compact(name, "", "Empty", kind) + b"\0" for name, kind in self.group_types.items()]
        return bytes([0, 0, len(groups) + 1]) + b"".join(groups) + b"\0"

    def _describe_acls(self) -> bytes:
        entries = array(text(f"User:{name}") + text("*") + b"\3\3" for name in self.readers)
        return pack(">hh", 0, -1) + array([bytes([TOPIC]) + text(self.topic) + b"\3" + entries])

    def _describe_configs(self, kind: int) -> bytes:
        name, configs = ("1", self.settings) if kind == BROKER else (self.topic, self.configs)
        described = (text(key) + text(value) + pack(">bbbi", 0, 1, 0, 0) for key, value in configs.items())
        return array([pack(">hhb", 0, -1, kind) + text(name) + array(described)])
