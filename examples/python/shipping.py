"""Applies the events of orders to the table shop.parcels, each exactly once."""

from collections.abc import Mapping
from datetime import timedelta

from psycopg import AsyncConnection, sql
from psycopg.rows import TupleRow

# Each consumer of a stream or a database needs its own name. Under a new name, every event is applied again.
NAME = "shipping"


class Shipping:
    """Has one connection to the database, so give it one event at a time. After a failure, the next event opens a new one."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._db: AsyncConnection[TupleRow] | None = None

    async def once(self, headers: Mapping[str, str]) -> None:
        """Applies an event, unless it was applied before. Its id and its effect are committed together."""
        key = (NAME, headers["Nats-Msg-Id"])
        if self._db is None or self._db.closed:
            self._db = await connect(self._url)
        try:
            # The limits keep a lock, or an instance that has vanished, from blocking the partition in silence.
            await self._db.execute("SET LOCAL statement_timeout = '30s'; SET LOCAL idle_in_transaction_session_timeout = '30s'")
            new = await self._db.execute("INSERT INTO shop.processed (consumer, msg_id) VALUES (%s, %s) ON CONFLICT DO NOTHING", key)
            if new.rowcount == 1:
                await apply(self._db, headers)
            # If apply has caught an SQL error, commit would roll back without an error. This statement fails instead.
            kept = await self._db.execute("SELECT 1 FROM shop.processed WHERE consumer = %s AND msg_id = %s", key)
            if kept.rowcount == 0:
                raise RuntimeError("apply has rolled back the transaction: use a savepoint")
            await self._db.commit()
        except BaseException:
            await self.close()  # rolls back, and leaves a server that has become read-only
            raise

    async def close(self) -> None:
        if self._db is not None:
            await self._db.close()


async def connect(url: str) -> AsyncConnection[TupleRow]:
    """Opens a connection that fails, instead of waiting, when the server's machine stops answering."""
    return await AsyncConnection.connect(url, connect_timeout=10, keepalives_idle=10, keepalives_interval=5, tcp_user_timeout=40_000)


async def delete_ids(url: str, older_than: timedelta) -> None:
    """Deletes the old ids of this consumer, in short transactions."""
    delete = """DELETE FROM shop.processed WHERE (consumer, msg_id) IN (
        SELECT consumer, msg_id FROM shop.processed WHERE consumer = %s AND at < now() - %s LIMIT 10000)"""
    async with await connect(url) as db:
        while (await db.execute(delete, (NAME, older_than))).rowcount > 0:
            await db.commit()


def skip_statement(msg_id: str) -> str:
    """Returns the SQL with which an operator marks an event as applied."""
    return f"INSERT INTO shop.processed (consumer, msg_id) VALUES ({sql.quote(NAME)}, {sql.quote(msg_id)});"


async def apply(db: AsyncConnection[TupleRow], headers: Mapping[str, str]) -> None:
    """Must not commit or roll back. To go on after an SQL error, run the statement in "async with db.transaction()", a savepoint."""
    order = int(headers["Tidegate-Aggregate-Id"])
    match headers["Tidegate-Event-Type"]:
        case "OrderPlaced":
            await db.execute("INSERT INTO shop.parcels (order_id) VALUES (%s)", (order,))
        case "OrderPaid":
            sent = await db.execute("UPDATE shop.parcels SET sent = sent + 1 WHERE order_id = %s", (order,))
            if sent.rowcount == 0:
                raise LookupError(f"order {order} has no parcel")
