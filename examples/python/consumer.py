"""Packs a parcel for each order, and sends it when the order is paid.

Each event takes effect exactly once, and the events of an order in their order. Kill it at any time, and start it again.

    python consumer.py
    python consumer.py 4    in parallel, for the subject "outbox.{aggregate_type}.{partition:4}"

Needs Python 3.11 or later, and the packages of requirements.txt.
"""

import argparse
import asyncio
import os
import signal
import sys
from contextlib import suppress

import nats
from nats.js import JetStreamContext
from nats.js.api import AckPolicy, ConsumerConfig

from shipping import Shipping

STREAM = "OUTBOX"
PREFIX = "outbox.shop_order."


async def main(partitions: int) -> None:
    stop = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    subjects = {f"shipping-{i}": f"{PREFIX}{i}" for i in range(partitions)} or {"shipping": f"{PREFIX}*"}
    connection = await nats.connect(os.environ["NATS_URL"], max_reconnect_attempts=-1)
    js = connection.jetstream()
    if partitions > 0:
        await check_partitions(js, set(subjects.values()))
    async with asyncio.TaskGroup() as tasks:
        for name, subject in subjects.items():
            tasks.create_task(work(js, name, subject, stop))
        if partitions > 0:
            tasks.create_task(watch_partitions(js, set(subjects.values()), stop))
    await connection.close()


async def check_partitions(js: JetStreamContext, subjects: set[str]) -> None:
    """Fails if the stream has orders that no partition would receive."""
    info = await js.stream_info(STREAM, subjects_filter=f"{PREFIX}>")
    if unread := set(info.state.subjects or {}) - subjects:
        raise ValueError(f"{min(unread)} is in none of {len(subjects)} partitions: pass the N of {{partition:N}} in the subject")


async def watch_partitions(js: JetStreamContext, subjects: set[str], stop: asyncio.Event) -> None:
    """Repeats the check every minute, because the bridge's subject can change."""
    while True:
        with suppress(TimeoutError):
            await asyncio.wait_for(stop.wait(), 60)
            return
        try:
            await check_partitions(js, subjects)
        except Exception as error:
            print(error, file=sys.stderr)


async def work(js: JetStreamContext, name: str, subject: str, stop: asyncio.Event) -> None:
    """One message at a time, among all processes: the next comes only after this one is acknowledged, so a redelivery keeps the order."""
    config = ConsumerConfig(durable_name=name, filter_subject=subject, ack_policy=AckPolicy.EXPLICIT, max_ack_pending=1, ack_wait=5)
    await js.add_consumer(STREAM, config)
    subscription = await js.pull_subscribe_bind(name, STREAM)
    shipping = Shipping(os.environ["DATABASE_URL"])
    while not stop.is_set():
        try:
            [message] = await subscription.fetch(1, timeout=1)
        except TimeoutError:  # no message has come
            continue
        try:
            await shipping.once(message.headers or {})
        except Exception as error:
            print(f"{message.subject}: {error!r}", file=sys.stderr)
            await message.nak(delay=1)  # the same message again in a second
        else:
            await message.ack()  # after the commit: if it gets lost, the message comes again, and is recognised
    await shipping.close()


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("partitions", nargs="?", type=int, default=0, help="the N of {partition:N} in the subject")
    count = parser.parse_args().partitions
    if count < 0:
        parser.error("the number of partitions is negative")
    asyncio.run(main(count))
