// Package poller publishes outboxes where no replication slot is allowed. It reads unpublished rows from their tables, publishes
// them, and then marks or deletes them.
//
// Any number of instances share the work, and each has three workers. A hash of the aggregate divides the rows of an outbox into
// partitions. A worker searches for partitions with rows (see poll). In one transaction, it then locks some of them, reads their rows,
// publishes them, and marks them (see publishBatch). So only one worker at a time publishes an aggregate, and its rows keep their order. If a worker fails in between,
// the rows are still unpublished, and the next one that locks their partition continues. It recognizes rows that the stream
// already has (see batchRecord).
//
// Three types divide the work. A worker publishes batches. The chores are what an instance does only once, and run in the goroutine and
// on the connection of its first worker. A session is what the workers share.
package poller
