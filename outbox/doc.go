// Package outbox writes events in the application's own transaction, from where tidegate publishes them to NATS JetStream. The event
// is committed with the data that it describes, or not at all.
//
//	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
//		if _, err := tx.Exec(ctx, "UPDATE orders SET state = 'paid', version = version + 1 WHERE id = $1", id); err != nil {
//			return err
//		}
//		return outbox.Write(ctx, tx, outbox.Event{AggregateType: "order", AggregateID: id, Type: "OrderPaid", Payload: paid})
//	})
//
// [Write] inserts events that carry their payload into public.outbox. [WriteFeature] announces the change of a PostGIS feature in
// public.feature_outbox. `tidegate migrate up` creates both tables. An [Outbox] names another table, such as one for binary payloads.
//
// An event that could never be published is refused before anything is sent to the database, so the transaction can continue.
//
// With pgx and a pooler in transaction mode, such as PgBouncer, add default_query_exec_mode=exec to the URL.
package outbox
