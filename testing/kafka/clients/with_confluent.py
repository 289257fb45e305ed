"""confluent-kafka, as programs.py describes it."""

import os
import sys

from confluent_kafka import Consumer, Producer

brokers, topic, *group = sys.argv[1:]
if group:
    config = {"bootstrap.servers": brokers, "group.id": group[0], "auto.offset.reset": "earliest"}
    if protocol := os.environ.get("GROUP_PROTOCOL"):
        config["group.protocol"] = protocol
    consumer = Consumer(config)
    consumer.subscribe([topic])
    while True:
        if (record := consumer.poll(1)) and not record.error():
            print(record.key().decode(), record.value().decode(), sep="|", flush=True)
producer = Producer({"bootstrap.servers": brokers, "enable.idempotence": True, "compression.type": "zstd"})
for line in sys.stdin:
    key, value = line.strip().split("|")
    producer.produce(topic, value, key)
    producer.poll(0)
sys.exit(producer.flush())
