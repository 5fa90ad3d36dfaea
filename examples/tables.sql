-- The tables of the examples. Safe to run again.
CREATE SCHEMA IF NOT EXISTS shop;

CREATE TABLE IF NOT EXISTS shop.orders (
    id       bigint PRIMARY KEY GENERATED ALWAYS AS IDENTITY,
    customer text   NOT NULL,
    cents    int    NOT NULL,
    state    text   NOT NULL DEFAULT 'placed',
    version  int    NOT NULL DEFAULT 1
);

-- Billing and shipping would have databases of their own. They learn about orders only from events.
CREATE TABLE IF NOT EXISTS shop.invoices (
    order_id bigint PRIMARY KEY,
    cents    int    NOT NULL,
    paid     int    NOT NULL DEFAULT 0
);

CREATE TABLE IF NOT EXISTS shop.parcels (
    order_id bigint PRIMARY KEY,
    sent     int    NOT NULL DEFAULT 0
);

-- The events that each consumer has applied. docs/upgrade.md says how to add the column consumer to a table that lacks it.
CREATE TABLE IF NOT EXISTS shop.processed (
    consumer text        NOT NULL,
    msg_id   text        NOT NULL,
    at       timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (consumer, msg_id)
);
CREATE INDEX IF NOT EXISTS processed_at ON shop.processed (at);
