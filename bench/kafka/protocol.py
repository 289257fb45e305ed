"""Produce 8 and Fetch 4 for partition 0 of one topic. Release 0.2.0 supports these versions too."""

import os
import socket
import time
from struct import pack, unpack_from

from load import Pipeline
from processes import connect

TOPIC = "bench"
KEY_BYTES = 16
# The default `max.partition.fetch.bytes` of Kafka's consumers.
FETCH_BYTES = 1 << 20
PRODUCE, FETCH = 0, 1
# An array of one topic, with an array of one partition, up to and including the partition's index.
PARTITION = pack(">ih", 1, len(TOPIC)) + TOPIC.encode() + pack(">ii", 1, 0)


class BrokerError(Exception):
    """A response with one of Kafka's error codes."""


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def varint(number: int) -> bytes:
    """Encodes a number that is not negative."""
    rest, encoded = number << 1, bytearray()
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def sized(data: bytes) -> bytes:
    return pack(">i", len(data)) + data


def batch(count: int, record_bytes: int) -> bytes:
    """Encodes an uncompressed batch of random records. `record_bytes` includes the key."""
    now = int(time.time() * 1000)
    checked = pack(">hiqqqhii", 0, count - 1, now, now, -1, -1, -1, count)
    for delta in range(count):
        key, value = (varint(size) + os.urandom(size) for size in (KEY_BYTES, record_bytes - KEY_BYTES))
        record = b"\0\0" + varint(delta) + key + value + b"\0"
        checked += varint(len(record)) + record
    return pack(">q", 0) + sized(pack(">ibI", -1, 2, crc32c(checked)) + checked)


def frame(api: int, version: int, body: bytes) -> bytes:
    return sized(pack(">hhih", api, version, 0, 5) + b"bench" + body)


def producer(address: str, records: bytes) -> Pipeline:
    """Returns a pipeline whose requests append the batch with `acks=all`."""
    request = frame(PRODUCE, 8, pack(">hhi", -1, -1, 60_000) + PARTITION + sized(records))
    return Pipeline(connect(address), request, take_produce_responses)


def take_produce_responses(received: bytearray) -> int:
    code_at = 8 + len(PARTITION)
    if len(received) < code_at + 2:
        return 0
    # All successful responses have the same length, so the error codes are at regular positions.
    size: int = 4 + unpack_from(">i", received)[0]
    count = len(received) // size
    if any(received[code_at : count * size : size]) or any(received[code_at + 1 : count * size : size]):
        codes = (unpack_from(">h", received, start + code_at)[0] for start in range(0, count * size, size))
        raise BrokerError(f"Produce failed with the error code {next(filter(None, codes))}")
    del received[: count * size]
    return count


def receive(connection: socket.socket, count: int) -> bytearray:
    data = bytearray(count)
    rest = memoryview(data)
    while rest:
        if not (received := connection.recv_into(rest)):
            raise ConnectionError("the server closed the connection")
        rest = rest[received:]
    return data


def fetch(connection: socket.socket, offset: int) -> tuple[int, int]:
    """Fetches once. Returns the offset after the last complete batch, and the size of the complete batches."""
    body = pack(">iiiib", -1, 500, 1, FETCH_BYTES, 0) + PARTITION + pack(">qi", offset, FETCH_BYTES)
    connection.sendall(frame(FETCH, 4, body))
    response = receive(connection, int.from_bytes(receive(connection, 4)))
    code, _end, _stable_end, aborted = unpack_from(">hqqi", response, 8 + len(PARTITION))
    if code:
        raise BrokerError(f"Fetch at offset {offset} failed with the error code {code}")
    position = first = 8 + len(PARTITION) + 22 + 16 * max(aborted, 0) + 4
    while position + 12 <= len(response):
        base, length = unpack_from(">qi", response, position)
        if position + 12 + length > len(response):
            break
        offset = base + unpack_from(">i", response, position + 23)[0] + 1
        position += 12 + length
    return offset, position - first
