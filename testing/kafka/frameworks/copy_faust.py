"""A Faust application in exactly-once mode, as test_exactly_once.py describes it."""

import asyncio
import sys

import faust  # type: ignore[import-not-found]

brokers, stall_at = sys.argv[1:]
app = faust.App(
    "copy",
    broker=[f"kafka://{broker}" for broker in brokers.split(",")],
    processing_guarantee="exactly_once",
    key_serializer="raw",
    value_serializer="raw",
    web_enabled=False,
    topic_disable_leader=True,
    broker_session_timeout=6,
    broker_heartbeat_interval=0.5,
    stream_recovery_delay=0,
    # Faust's background commits run while the agent sends, so they can commit an output without its input offset. The
    # agent therefore commits between events instead.
    broker_commit_interval=3600,
    broker_commit_every=1_000_000,
)
source, target = app.topic("input"), app.topic("output")


async def copy(stream: faust.StreamT) -> None:
    async for event in stream.noack().events():
        await target.send(key=event.key, value=event.value, partition=event.message.partition)
        if event.value.decode() == stall_at:
            await asyncio.Event().wait()
        await stream.ack(event)
        if stream.channel.empty() or event.message.offset % 20 == 0:
            await app.commit({"input"})


async def discard(stream: faust.StreamT) -> None:
    """Subscribes to the output, because Faust has transactional producers only for the topics that it reads."""
    async for _ in stream:
        pass


app.agent(source)(copy)
app.agent(target)(discard)
faust.Worker(app, loglevel="info", redirect_stdouts=False).execute_from_commandline()
