"""A closed-loop load of identical requests. They are encoded once, so that Python does not limit the rate."""

import selectors
import socket
import time
from collections import Counter, deque
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from itertools import accumulate

CONNECTIONS = 4
WARM_UP_SECONDS = 1


@dataclass
class Pipeline:
    """A connection on which responses arrive in the order of the requests."""

    connection: socket.socket
    request: bytes
    # Removes the complete responses from the buffer and returns their number. Raises if one reports an error.
    take_responses: Callable[[bytearray], int]
    received: bytearray = field(default_factory=bytearray)
    # The send time of each request in flight.
    sent_at: deque[float] = field(default_factory=deque)

    def send(self, count: int) -> None:
        self.sent_at.extend([time.perf_counter()] * count)
        self.connection.sendall(self.request * count)

    def receive(self) -> list[float]:
        """Reads once, and returns the send times of the requests that are now acknowledged."""
        if not (data := self.connection.recv(1 << 16)):
            raise ConnectionError("the server closed the connection")
        self.received += data
        return [self.sent_at.popleft() for _ in range(self.take_responses(self.received))]


@dataclass(frozen=True)
class Rate:
    per_second: float
    p50_ms: float
    p99_ms: float

    @staticmethod
    def of(latencies: Counter[float], seconds: float) -> "Rate":
        """Summarizes the number of operations with each latency, in seconds."""
        ordered, total = sorted(latencies), latencies.total()
        ranks = list(zip(ordered, accumulate(latencies[latency] for latency in ordered), strict=True))
        p50, p99 = (next(latency for latency, rank in ranks if rank >= part * total) for part in (0.5, 0.99))
        return Rate(total / seconds, p50 * 1000, p99 * 1000)


def measure(connect: Callable[[], Pipeline], in_flight: int, seconds: float) -> Rate:
    pipelines: Sequence[Pipeline] = [connect() for _ in range(min(CONNECTIONS, in_flight))]
    latencies: Counter[float] = Counter()
    with selectors.DefaultSelector() as selector, ExitStack() as connections:
        for number, pipeline in enumerate(pipelines):
            selector.register(connections.enter_context(pipeline.connection), selectors.EVENT_READ, pipeline)
            pipeline.send(len(range(number, in_flight, len(pipelines))))
        start = time.perf_counter() + WARM_UP_SECONDS
        while any(pipeline.sent_at for pipeline in pipelines):
            if not (ready := selector.select(60)):
                raise TimeoutError("the server sent no response for 60 s")
            for key, _ in ready:
                acknowledged, now = key.data.receive(), time.perf_counter()
                if now < start + seconds:
                    key.data.send(len(acknowledged))
                    if now >= start:
                        latencies.update(now - sent_at for sent_at in acknowledged)
    return Rate.of(latencies, seconds)
