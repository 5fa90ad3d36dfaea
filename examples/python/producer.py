"""Takes orders. Each change of an order is committed together with its event.

    /usr/bin/python3 examples/python/producer.py 10

Needs psycopg 3 (Debian, Ubuntu: python3-psycopg).
"""

import os
import sys

import psycopg
from psycopg.rows import TupleRow
from psycopg.types.json import Jsonb


class Declined(Exception):
    pass


def place(db: psycopg.Connection[TupleRow], customer: str, cents: int) -> int:
    """Creates an order and returns its id."""
    with db.transaction():  # committed at the end, rolled back after an exception
        [(order,)] = db.execute("INSERT INTO shop.orders (customer, cents) VALUES (%s, %s) RETURNING id", (customer, cents))
        db.execute(
            "SELECT tidegate.emit('shop_order', %s, 'OrderPlaced', %s, aggregate_version => 1)",
            (str(order), Jsonb({"customer": customer, "cents": cents})),
        )
    return int(order)


def pay(db: psycopg.Connection[TupleRow], order: int, declined: bool) -> None:
    """Marks an order as paid. If the card is declined, nothing is committed, and no event published."""
    with db.transaction():
        [(version,)] = db.execute("UPDATE shop.orders SET state = 'paid', version = version + 1 WHERE id = %s RETURNING version", (order,))
        db.execute("SELECT tidegate.emit('shop_order', %s, 'OrderPaid', '{}', aggregate_version => %s)", (str(order), version))
        if declined:
            raise Declined("the card was declined")


with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
    for i in range(int(sys.argv[1]) if len(sys.argv) > 1 else 10):
        order = place(db, "Grace", 100 + i)
        try:
            pay(db, order, declined=i % 5 == 4)
        except Declined as reason:
            print(f"order {order} not paid: {reason}")
