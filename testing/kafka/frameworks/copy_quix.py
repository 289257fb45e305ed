"""A stateful Quix Streams application in exactly-once mode, as test_exactly_once.py describes it."""

import signal
import sys
import uuid

from quixstreams import Application, State  # type: ignore[import-not-found]

brokers, stall_at = sys.argv[1:]


def check_state(number: int, state: State) -> int | str:
    """Returns the number if the state has exactly the key's earlier records. Anything else fails the test."""
    count = state.get("count", 0)
    state.set("count", count + 1)
    return number if count == number // 7 else f"the state counts {count} records before {number}"


def stall(number: int | str) -> None:
    if str(number) == stall_at:
        signal.pause()


app = Application(
    broker_address=brokers,
    consumer_group="copy",
    auto_offset_reset="earliest",
    processing_guarantee="exactly-once",
    commit_interval=0.2,
    consumer_poll_timeout=0.1,
    consumer_extra_config={"session.timeout.ms": 6000, "heartbeat.interval.ms": 500},
    producer_extra_config={"transactional.id": "copy"},
    # Every start recovers the state from the changelog, which is a compacted topic with aborted records.
    state_dir=f"state-{uuid.uuid4()}",
)
app.dataframe(app.topic("input")).apply(check_state, stateful=True).to_topic(app.topic("output")).update(stall)
app.run()
