// Package poller publishes outboxes where no replication slot is allowed. It reads unpublished rows from their tables, publishes
// them, and then marks or deletes them.
//
// Any number of instances share the work, and each has three workers. A hash of the aggregate divides the rows of an outbox into
// partitions. A worker searches for partitions with rows (see poll). In one transaction, it then locks some of them, reads their rows,
// publishes them, and marks them (see publishBatch). That is a batch. So only one worker at a time publishes an aggregate, and its rows
// keep their order.
//
// If a worker fails between publishing and marking, its batch is interrupted. The rows are still unpublished in the table, and the next
// worker that locks their partition continues. It recognizes rows that the stream already has (see batchRecord).
//
// Three types divide the work. A worker publishes batches. The chores are what an instance does only once, and run in the goroutine and
// on the connection of its first worker. A session is what the workers share. An error that ends it stops all workers, and
// a new session begins unless the error is permanent.
//
// The comments use these words:
//
//   - The mark is the column that shows a row as published, such as published_at. To finish a row is to mark or delete it.
//   - A row is due if it is unpublished, its due time (if any) has come, and it does not wait behind a parked row.
//   - A row's order value is its first order column as a number, such as its seq.
//   - The bucket is the key-value bucket in NATS. It holds the parked rows, and the records that pollers share.
//   - A stream record says what a stream has acknowledged, so that a loss of messages is noticed.
//   - An outbox is set back while it is locked or has failed. The workers leave it out, and the chores try it again.
//   - A mapping describes how rows are read from a table: see mappingRecord.
package poller
