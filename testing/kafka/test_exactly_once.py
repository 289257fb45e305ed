"""A transactional processor neither loses nor duplicates records when it is killed, or when the leader is killed.

A processor is a program with the arguments `BROKERS STALL_AT`. It copies the topic `input` to the topic `output` in
transactions, as a member of the group `copy`. After it has sent the value STALL_AT, it waits forever without a commit.
It exits on any error that its client does not retry, and the test then restarts it.
"""

import subprocess
import sys
import threading
import unittest

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from harness import Cluster, until
from programs import HERE
from reading import read

# Seconds between two input records.
PACE = 0.03
# The record with the number N has the key N % KEYS.
KEYS = 7
PARTITIONS = 3
# The writer pauses while this many records are unprocessed, so that a slow processor can catch up.
BACKLOG_MAX = 100
# The number of unrequested exits after which a processor counts as broken.
EXITS_MAX = 3


class Pipeline:
    """Writes consecutive numbers to the input, keeps a processor running, and reads its output."""

    def __init__(self, cluster, program):
        self.cluster, self.program = cluster, program
        self.config = {"bootstrap.servers": cluster.addresses(), "log_level": 0, "reconnect.backoff.max.ms": 200}
        self.log = cluster.directory / "processor.log"
        self.sent, self.exits = 0, 0
        self.seen = {"read_committed": [], "read_uncommitted": []}
        # The writer does not send this number or any later one.
        self.limit = sys.maxsize
        self.stopped = threading.Event()
        self.threads = [threading.Thread(target=self.listen, args=[isolation]) for isolation in self.seen]
        self.threads.append(threading.Thread(target=self.write))

    def __enter__(self):
        self.start()
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, failure, *_):
        self.kill()
        self.stopped.set()
        for thread in self.threads:
            thread.join()
        if failure or self.exits:
            print(f"The processor exited {self.exits} times. Its log ends with:\n{self.log.read_text()[-6000:]}")

    def write(self):
        producer = Producer(self.config | {"enable.idempotence": True})
        while not self.stopped.wait(PACE):
            if self.sent < min(self.limit, len(self.seen["read_committed"]) + BACKLOG_MAX):
                producer.produce("input", str(self.sent), str(self.sent % KEYS))
                self.sent += 1
            producer.poll(0)

    def listen(self, isolation):
        own = {"group.id": isolation, "isolation.level": isolation, "enable.auto.commit": False}
        consumer = Consumer(self.config | own)
        consumer.assign([TopicPartition("output", partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
        while not self.stopped.is_set():
            if (record := consumer.poll(0.1)) is not None and not record.error():
                self.seen[isolation].append(record.value().decode())
        consumer.close()

    def start(self, stall_at=-1):
        self.command = [*self.program, self.cluster.addresses(), str(stall_at)]
        self.spawn()

    def spawn(self):
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(self.command, cwd=self.cluster.directory, stdout=log, stderr=log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def wait_for(self, numbers, isolation, after):
        def are_visible():
            if self.process.poll() is not None:
                self.exits += 1
                assert self.exits <= EXITS_MAX, f"the processor keeps exiting after {after}"
                self.spawn()
            return set(map(str, numbers)) <= set(self.seen[isolation])

        until(f"{numbers} at {isolation} after {after}", are_visible)

    def wait_for_progress(self, after):
        """Waits until every earlier record, and a new record of every key, is committed."""
        self.wait_for(range(self.sent + KEYS), "read_committed", after)

    def kill_inside_transaction(self):
        """Kills the processor at an arbitrary point, and kills its successor while that has an uncommitted record."""
        self.kill()
        stall_at = self.sent + KEYS
        self.start(stall_at)
        self.wait_for([stall_at], "read_uncommitted", "a killed processor")
        self.kill()
        assert str(stall_at) not in self.seen["read_committed"], "an uncommitted record is visible"
        self.start()
        return stall_at

    def drain(self):
        self.limit = self.sent + KEYS
        self.wait_for(range(self.limit), "read_committed", "the last input")


def check_exactly_once(test, program, rounds, setting=()):
    cluster = test.enterContext(Cluster())
    for name in "abc":
        cluster.start(name)
    for topic in ("input", "output"):
        cluster.run("topic", "create", topic, "--partitions", PARTITIONS)
    if setting:
        cluster.run("settings", "set", *setting)
    aborted = []
    with Pipeline(cluster, program) as pipeline:
        pipeline.wait_for_progress("the start")
        for _ in range(rounds):
            cluster.stop(leader := cluster.leader(), kill=True)
            pipeline.wait_for_progress("a killed leader")
            cluster.start(leader)
            aborted.append(pipeline.kill_inside_transaction())
            # The next leader inherits the open transaction.
            cluster.stop(leader := cluster.leader(), kill=True)
            pipeline.wait_for_progress("a killed processor and a killed leader")
            cluster.start(leader)
        pipeline.drain()
    # One consumer read the output while it was written, and the other one reads it afterwards.
    for values in (pipeline.seen["read_committed"], read(cluster.addresses(), "output")):
        numbers = [int(value) for value in values]
        for key in range(KEYS):
            test.assertEqual([n for n in numbers if n % KEYS == key], list(range(key, pipeline.limit, KEYS)))
    everything = read(cluster.addresses(), "output", "read_uncommitted")
    for number in aborted:
        test.assertGreater(everything.count(str(number)), 1)
    print(f"{len(numbers)} records committed, {len(everything) - len(numbers)} aborted")
    cluster.run("verify")


class ExactlyOnce(unittest.TestCase):
    def test_confluent_kafka_processes_exactly_once(self):
        check_exactly_once(self, [sys.executable, HERE / "copy_confluent.py"], rounds=1)
