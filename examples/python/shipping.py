"""Applies the events of orders to the table shop.parcels, each exactly once."""

from collections.abc import Mapping

from psycopg import AsyncConnection
from psycopg.rows import TupleRow


class Shipping:
    """Has one connection to the database, so give it one event at a time. After a connection is lost, the next event opens a new one."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._db: AsyncConnection[TupleRow] | None = None

    async def once(self, headers: Mapping[str, str]) -> None:
        """Applies an event, unless it was applied before. Its id and its effect are committed together."""
        if self._db is None or self._db.closed:
            self._db = await AsyncConnection.connect(self._url, autocommit=True)
        async with self._db.transaction():
            new = await self._db.execute(
                "INSERT INTO shop.processed (msg_id) VALUES (%s) ON CONFLICT DO NOTHING", (headers["Nats-Msg-Id"],)
            )
            if new.rowcount == 1:
                await apply(self._db, headers)

    async def close(self) -> None:
        if self._db is not None:
            await self._db.close()


async def apply(db: AsyncConnection[TupleRow], headers: Mapping[str, str]) -> None:
    order = int(headers["Tidegate-Aggregate-Id"])
    match headers["Tidegate-Event-Type"]:
        case "OrderPlaced":
            await db.execute("INSERT INTO shop.parcels (order_id) VALUES (%s)", (order,))
        case "OrderPaid":
            sent = await db.execute("UPDATE shop.parcels SET sent = sent + 1 WHERE order_id = %s", (order,))
            if sent.rowcount == 0:
                raise LookupError(f"order {order} has no parcel")
