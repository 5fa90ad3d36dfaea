version: "2"
sql:
  - engine: postgresql
    schema: migrations
    queries: queries/orders.sql
    gen:
      go: {package: queries, out: queries, sql_package: pgx/v5}
