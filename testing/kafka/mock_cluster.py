"""librdkafka's mock cluster, on loopback. The Python binding does not expose its functions."""

import ctypes
from typing import Self

from confluent_kafka import cimpl  # type: ignore[import-not-found]


class MockCluster:
    def __init__(self, brokers: int) -> None:
        self._library = library = ctypes.CDLL(cimpl.__file__)
        library.rd_kafka_new.restype = library.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
        library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
        self._client = ctypes.c_void_p(library.rd_kafka_new(0, None, None, ctypes.c_size_t(0)))
        self._cluster = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(self._client, brokers))
        self.brokers: str = library.rd_kafka_mock_cluster_bootstraps(self._cluster).decode()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._library.rd_kafka_mock_cluster_destroy(self._cluster)
        self._library.rd_kafka_destroy(self._client)

    def call(self, function: str, *arguments: bytes | int) -> None:
        """Calls a function of `rdkafka_mock.h` that takes the cluster, and returns an error code."""
        code = getattr(self._library, f"rd_kafka_mock_{function}")(self._cluster, *arguments)
        assert code == 0, f"{function} returned {code}"
