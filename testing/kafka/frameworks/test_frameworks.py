"""Stream processors run in exactly-once mode through killed leaders and killed clients."""

import os
import sys
import unittest
from pathlib import Path

from test_exactly_once import check_exactly_once

HERE = Path(__file__).resolve().parent
JARS = os.environ.get("KAFKA_CLASSPATH")


class Frameworks(unittest.TestCase):
    def test_quix_streams_processes_exactly_once(self):
        check_exactly_once(self, [sys.executable, HERE / "copy_quix.py"], rounds=2)

    def test_faust_processes_exactly_once(self):
        check_exactly_once(self, [sys.executable, HERE / "copy_faust.py"], rounds=2)

    @unittest.skipUnless(JARS, "KAFKA_CLASSPATH is not set")
    def test_java_processes_exactly_once(self):
        check_exactly_once(self, ["java", "-XX:TieredStopAtLevel=1", "-cp", JARS, HERE / "CopyJava.java"], rounds=2)
