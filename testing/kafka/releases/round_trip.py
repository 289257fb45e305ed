"""Keeps one producer and one consumer running. Produces each line of its input, and prints each consumed value.

Usage: round_trip.py CONFIG_JSON TOPIC
"""

import json
import sys
import threading

from confluent_kafka import Consumer, Producer  # type: ignore[import-not-found]


def consume(config: dict[str, object], topic: str) -> None:
    consumer = Consumer(config | {"group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    while True:
        if (record := consumer.poll(1)) is not None and not record.error():
            print(record.value().decode(), flush=True)


def main() -> None:
    config, topic = json.loads(sys.argv[1]), sys.argv[2]
    threading.Thread(target=consume, args=(config, topic), daemon=True).start()
    producer = Producer(config | {"enable.idempotence": True})
    for line in sys.stdin:
        producer.produce(topic, line.strip())
        producer.poll(0)


if __name__ == "__main__":
    main()
