"""Packs a parcel for each order, and sends it when the order is paid.

Each event takes effect exactly once, and the events of an order in their order. Kill it at any time, and start it again.

    python consumer.py
    python consumer.py 4    in parallel, for the subject "outbox.{aggregate_type}.{partition:4}"

Run it under a supervisor: it ends with an error when its stream or its JetStream consumer is gone. An event that fails blocks its
partition until you fix the cause, or skip it with the statement in the log. See "In production" in ../README.md.

Needs Python 3.11 or later, and the packages of requirements.txt.
"""

import argparse
import asyncio
import os
import signal
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import timedelta

import nats
from nats.aio.msg import Msg
from nats.js import JetStreamContext
from nats.js.api import AckPolicy, ConsumerConfig
from nats.js.errors import ServiceUnavailableError

from shipping import NAME, Shipping, delete_ids, skip_statement

STREAM = "OUTBOX"
PREFIX = "outbox.shop_order."
# No row stays in the outbox for longer than this. With 0, rows may stay without limit, and so do their ids.
OUTBOX_DAYS = int(os.environ.get("OUTBOX_KEEP_DAYS") or 0)


async def main(partitions: int) -> None:
    stop = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    subjects = {f"{NAME}-{i}": f"{PREFIX}{i}" for i in range(partitions)} or {NAME: f"{PREFIX}*"}
    connection = await nats.connect(os.environ["NATS_URL"], max_reconnect_attempts=-1)
    js = connection.jetstream()
    if partitions > 0:
        await check_partitions(js, set(subjects.values()))
    async with asyncio.TaskGroup() as tasks:
        for name, subject in subjects.items():
            tasks.create_task(work(js, name, subject, stop))
        if partitions > 0:
            tasks.create_task(every_minute(lambda: check_partitions(js, set(subjects.values())), stop))
        if OUTBOX_DAYS > 0:
            tasks.create_task(every_minute(lambda: prune(js), stop))
    await connection.close()


async def check_partitions(js: JetStreamContext, subjects: set[str]) -> None:
    """Fails if the stream has orders that no partition would receive."""
    info = await js.stream_info(STREAM, subjects_filter=f"{PREFIX}>")
    if unread := set(info.state.subjects or {}) - subjects:
        raise ValueError(f"{min(unread)} is in none of {len(subjects)} partitions: pass the N of {{partition:N}} in the subject")


async def prune(js: JetStreamContext) -> None:
    """Deletes the ids of events that cannot come again. A replay can publish a row on its last day, and the stream has it for max_age."""
    info = await js.stream_info(STREAM)
    if not info.config.max_age:
        raise ValueError(f"no id is deleted, because stream {STREAM} has no max_age: set one, or unset OUTBOX_KEEP_DAYS")
    await delete_ids(os.environ["DATABASE_URL"], timedelta(days=OUTBOX_DAYS + 1, seconds=info.config.max_age))


async def every_minute(job: Callable[[], Awaitable[None]], stop: asyncio.Event) -> None:
    while not stop.is_set():
        try:
            await job()
        except Exception as error:
            print(repr(error), file=sys.stderr)
        with suppress(TimeoutError):
            await asyncio.wait_for(stop.wait(), 60)


async def work(js: JetStreamContext, name: str, subject: str, stop: asyncio.Event) -> None:
    """One message at a time, among all processes: the next comes only after this one is acknowledged, so a redelivery keeps the order."""
    config = ConsumerConfig(durable_name=name, filter_subject=subject, ack_policy=AckPolicy.EXPLICIT, max_ack_pending=1, ack_wait=5)
    await js.add_consumer(STREAM, config)
    subscription = await js.pull_subscribe_bind(name, STREAM)
    shipping = Shipping(os.environ["DATABASE_URL"])
    while not stop.is_set():
        try:
            [message] = await subscription.fetch(1, timeout=5)
        except (TimeoutError, ServiceUnavailableError):
            await check_consumer(js, name)
        else:
            await handle(shipping, message)
    await shipping.close()


async def check_consumer(js: JetStreamContext, name: str) -> None:
    """Fails if the consumer or its stream is gone. To fetch, that looks like an idle stream or an outage."""
    try:
        await js.consumer_info(STREAM, name)
    except (TimeoutError, ServiceUnavailableError):
        print(f"{name}: JetStream does not answer. Trying again.", file=sys.stderr)
        await asyncio.sleep(1)


async def handle(shipping: Shipping, message: Msg) -> None:
    headers = message.headers or {}
    if not headers.get("Nats-Msg-Id"):
        sequence = message.metadata.sequence.stream
        print(f"{message.subject}: message {sequence} is skipped: it has no Nats-Msg-Id, so it is not from tidegate", file=sys.stderr)
        await message.ack()
        return
    try:
        await shipping.once(headers)
    except Exception as error:
        skip = skip_statement(headers["Nats-Msg-Id"])
        print(f"{message.subject}: {error!r}\n  Trying again. Only if this event can never be applied, skip it: {skip}", file=sys.stderr)
        await message.nak(delay=1)  # the same message again in a second
    else:
        await message.ack()  # after the commit: if it gets lost, the message comes again, and is recognised


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("partitions", nargs="?", type=int, default=0, help="the N of {partition:N} in the subject")
    count = parser.parse_args().partitions
    if count < 0:
        parser.error("the number of partitions is negative")
    asyncio.run(main(count))
