"""Receives events from `tidegate deliver`. It packs a parcel for each order, and sends it when the order is paid.

An event can arrive more than once, and takes effect once. Kill it at any time, and start it again.

    INBOX_TOKEN=secret /usr/bin/python3 examples/python/endpoint.py

Needs Python 3.11 or later, and psycopg 3 (Debian, Ubuntu: python3-psycopg). See ../../docs/deliver.md.
"""

import hmac
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote

import psycopg
from psycopg.errors import DiskFull, ReadOnlySqlTransaction
from psycopg.rows import TupleRow

# Each consumer of a database needs its own name.
NAME = "shipping"
TOKEN = os.environ.get("INBOX_TOKEN", "").strip()
DATABASE_URL = os.environ.get("DATABASE_URL", "")
# No message of NATS is larger.
MAX_BODY = 64 << 20


@dataclass(frozen=True)
class Event:
    id: str
    type: str
    aggregate_id: str
    body: bytes


class Unavailable(Exception):
    """The database cannot be used at present, whatever the event. The answer is 503, which uses up no attempt."""


def apply(db: psycopg.Connection[TupleRow], event: Event) -> None:
    """Must not commit or roll back. To go on after an SQL error, run the statement in "with db.transaction()", a savepoint."""
    match event.type:
        case "OrderPlaced":
            db.execute("INSERT INTO shop.parcels (order_id) VALUES (%s)", (event.aggregate_id,))
        case "OrderPaid":
            sent = db.execute("UPDATE shop.parcels SET sent = sent + 1 WHERE order_id = %s", (event.aggregate_id,))
            if sent.rowcount == 0:
                raise LookupError(f"order {event.aggregate_id} has no parcel")


def once(event: Event) -> None:
    """Applies an event, unless it was applied before. Its id and its effect are committed together."""
    key = (NAME, event.id)
    with connection() as db:
        # The limits are below the 30 s after which tidegate deliver gives up on a request.
        db.execute("SET LOCAL statement_timeout = '20s'; SET LOCAL idle_in_transaction_session_timeout = '20s'")
        new = db.execute("INSERT INTO shop.processed (consumer, msg_id) VALUES (%s, %s) ON CONFLICT DO NOTHING", key)
        if new.rowcount == 1:
            apply(db, event)

        # If apply has caught an SQL error, commit would roll back without an error. This statement fails instead.
        kept = db.execute("SELECT 1 FROM shop.processed WHERE consumer = %s AND msg_id = %s", key)
        if kept.rowcount == 0:
            raise RuntimeError("apply has rolled back the transaction: use a savepoint")
        db.commit()


def check_database() -> None:
    """Fails unless events can be applied."""
    try:
        with connection() as db:
            db.execute("SELECT 1 FROM shop.processed LIMIT 1")
    except psycopg.Error as error:
        raise Unavailable(f"PostgreSQL: {error}") from error


@contextmanager
def connection() -> Iterator[psycopg.Connection[TupleRow]]:
    """Opens a connection for one request, and rolls back what was not committed. If your application has a pool, use that."""
    try:
        db = psycopg.connect(DATABASE_URL, connect_timeout=4, keepalives_idle=10, keepalives_interval=5, tcp_user_timeout=25_000)
    except psycopg.OperationalError as error:
        raise Unavailable(f"PostgreSQL: {error}") from error

    with closing(db):
        try:
            yield db
        except psycopg.Error as error:
            if db.broken or isinstance(error, ReadOnlySqlTransaction | DiskFull):
                raise Unavailable(f"PostgreSQL: {error}") from error
            raise


class Endpoint(BaseHTTPRequestHandler):
    timeout = 30

    def do_GET(self) -> None:
        if self.is_authorized():
            self.answer_after(check_database)
        else:
            self.answer(HTTPStatus.UNAUTHORIZED)

    def do_POST(self) -> None:
        length = self.headers.get("Content-Length", "")
        if not length.isdecimal() or int(length) > MAX_BODY:
            self.answer(HTTPStatus.BAD_REQUEST, f"Content-Length must be at most {MAX_BODY}")
            return

        # An unread body would reset the connection, and the sender would miss a 401.
        body = self.rfile.read(int(length))
        if not self.is_authorized():
            self.answer(HTTPStatus.UNAUTHORIZED)
        elif len(body) < int(length):
            self.answer(HTTPStatus.SERVICE_UNAVAILABLE, "the request broke off")
        elif not self.headers.get("Nats-Msg-Id"):
            self.answer(HTTPStatus.BAD_REQUEST, "Nats-Msg-Id is missing")
        else:
            self.answer_after(lambda: once(self.event(body)))

    def is_authorized(self) -> bool:
        return hmac.compare_digest(self.headers.get("Authorization", "").encode(), f"Bearer {TOKEN}".encode())

    def event(self, body: bytes) -> Event:
        return Event(self.header("Nats-Msg-Id"), self.header("Tidegate-Event-Type"), self.header("Tidegate-Aggregate-Id"), body)

    def header(self, name: str) -> str:
        return unquote(self.headers.get(name, ""), errors="strict")  # by default, two ids that are not UTF-8 could become one

    def answer_after(self, work: Callable[[], None]) -> None:
        try:
            work()
        except Exception as error:
            reason = f"{type(error).__name__}: {error}"  # `tidegate consumers show` prints it
            self.log_error("%s: %s", self.headers.get("Nats-Msg-Id", self.command), reason)
            self.answer(HTTPStatus.SERVICE_UNAVAILABLE if isinstance(error, Unavailable) else HTTPStatus.INTERNAL_SERVER_ERROR, reason)
        else:
            self.answer(HTTPStatus.NO_CONTENT)  # after the commit: if the answer gets lost, the event comes again, and is recognized

    def answer(self, status: HTTPStatus, text: str = "") -> None:
        self.send_response_only(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(text.encode(errors="replace"))


class Server(ThreadingHTTPServer):
    request_queue_size = 128  # the default is below the number of requests at a time
    daemon_threads = False  # a stop completes the requests that are under way


def main() -> None:
    if not TOKEN:
        sys.exit("set INBOX_TOKEN, here and for tidegate deliver: without a token, anyone could post events")

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    address = (os.environ.get("HOST", "127.0.0.1"), int(os.environ.get("PORT", "8080")))
    with Server(address, Endpoint) as server, suppress(KeyboardInterrupt):
        print(f"listening on port {server.server_port}", flush=True)
        server.serve_forever()


if __name__ == "__main__":
    main()
