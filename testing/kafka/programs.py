"""One small program for each client that is installed.

With brokers and a topic it produces the lines `KEY|VALUE` of its input, idempotently. With a group as well it consumes, and prints
such lines.
"""

import importlib.util
import os
import shutil
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent / "clients"
PROGRAMS = {
    "confluent-kafka": [sys.executable, HERE / "with_confluent.py"],
    "kafka-python": [sys.executable, HERE / "with_kafka_python.py"],
}
if not os.environ.get("SEACHANGE_BEFORE"):
    PROGRAMS["confluent-848"] = ["env", "GROUP_PROTOCOL=consumer", *PROGRAMS["confluent-kafka"]]
if shutil.which("kcat"):
    PROGRAMS["kcat"] = ["kcat", "-q", "-E", "-K|"]
if Path(os.environ.get("NODE_PATH", ""), "kafkajs").exists():
    PROGRAMS["kafkajs"] = ["node", HERE / "with_kafkajs.js"]
if jars := os.environ.get("KAFKA_CLASSPATH"):
    PROGRAMS["java"] = ["java", "-XX:TieredStopAtLevel=1", "-cp", jars, HERE / "WithJava.java"]
if importlib.util.find_spec("aiokafka"):
    PROGRAMS["aiokafka"] = [sys.executable, HERE / "with_aiokafka.py"]
MISSING = [name for name in ("kcat", "kafkajs") if name not in PROGRAMS]
if selected := os.environ.get("KAFKA_CLIENTS"):
    PROGRAMS = {name: PROGRAMS[name] for name in selected.split(",")}
    MISSING = []


def command(client: str, brokers: str, topic: str, *group: str) -> list:
    if client != "kcat":
        return [*PROGRAMS[client], brokers, topic, *group]
    if group:
        return [*PROGRAMS[client], "-b", brokers, "-u", "-X", "auto.offset.reset=earliest", "-G", *group, topic]
    return [*PROGRAMS[client], "-b", brokers, "-P", "-z", "lz4", "-X", "enable.idempotence=true", "-t", topic]
