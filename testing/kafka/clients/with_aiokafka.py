"""aiokafka, as programs.py describes it."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer  # type: ignore[import-not-found]


async def consume(brokers: str, topic: str, group: str) -> None:
    async with AIOKafkaConsumer(
        topic, bootstrap_servers=brokers, group_id=group, auto_offset_reset="earliest", isolation_level="read_committed"
    ) as consumer:
        async for record in consumer:
            print(record.key.decode(), record.value.decode(), sep="|", flush=True)


async def produce(brokers: str, topic: str) -> None:
    async with AIOKafkaProducer(
        bootstrap_servers=brokers, enable_idempotence=True, compression_type="gzip"
    ) as producer:
        deliveries = []
        while line := await asyncio.to_thread(sys.stdin.buffer.readline):
            key, value = line.strip().split(b"|")
            deliveries.append(await producer.send(topic, value, key))
        await asyncio.gather(*deliveries)


asyncio.run(consume(*sys.argv[1:]) if len(sys.argv) > 3 else produce(*sys.argv[1:]))
