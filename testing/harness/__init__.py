"""The node launcher, the polling function and the test runner that the Python tests share."""

from .cluster import APPS, BINARY, Cluster
from .polling import until

__all__ = ["APPS", "BINARY", "Cluster", "until"]
