"""kafka-python, as programs.py describes it."""

import sys

from kafka import KafkaConsumer, KafkaProducer

brokers, topic, *group = sys.argv[1:]
if group:
    for record in KafkaConsumer(
        topic, bootstrap_servers=brokers.split(","), group_id=group[0], auto_offset_reset="earliest"
    ):
        print(record.key.decode(), record.value.decode(), sep="|", flush=True)
producer = KafkaProducer(bootstrap_servers=brokers.split(","), enable_idempotence=True, compression_type="gzip")
for line in sys.stdin.buffer:
    key, value = line.strip().split(b"|")
    producer.send(topic, value, key)
producer.flush()
producer.close()
