// Package poller publishes outboxes where no replication slot is allowed. It reads unpublished rows from their tables, publishes
// them, and then marks or deletes them. It works even on a server that forbids the WAL functions.
//
// Any number of instances share the work, and each bridge has three workers. A hash of the aggregate divides the rows of an outbox into
// partitions. A worker searches for partitions with rows (see poll). In one transaction, it then locks some of them, reads their rows,
// publishes them, and marks them (see publishBatch). That is a batch. So only one worker at a time publishes an aggregate, and its rows
// keep their order.
//
// With several outboxes, the searches, checks and counts of a group of them share their round trips (see sendTogether).
//
// If a worker fails between publishing and marking, its batch is interrupted. The rows are still unpublished in the table, and the next
// worker that locks their partition continues. It recognizes rows that the stream already has (see batchRecord).
//
// # Types and goroutines
//
// Each of these types owns its fields. Other types call its methods, and use its parts only if it lends them.
//
//	Starter         the caller's goroutine: owns Streams, and what else one session leaves to the next
//	question        a goroutine of its own: asks who else polls the outboxes, while a restart prepares its session
//	session         the Starter's goroutine: creates what the workers share, and starts them
//	worker          one goroutine each: makes passes and batches, and owns the memory budget and the next five
//	  connection    the connection to PostgreSQL, its settings and its lock
//	  table         an outbox: its statements, layout and mapping, and the size of its next batch
//	  parkedRows    the entries of parked rows
//	  batchRecords  the last batch record of each partition
//	  sender        the preparer, the publisher, and all that is in flight
//	chores          the first worker's goroutine: what an instance does only once, and when it has last done it
//	  requests      the open requests of commands
//	rollbackSearch  a goroutine of its own: the last marked rows, which it looks for in the streams
//	undoneSearch    the same goroutine, afterwards: the last events, which it looks for in the tables
//
// The chores and the requests know their worker only as a firstWorker. The workers share what the session holds, and the Resources of the
// instance. An error that ends a session stops all workers, and a new session begins unless the error is permanent.
//
// The Starter's goroutine opens a worker and its chores before the worker's own begins. For requests to NATS that can overlap, a worker starts
// further goroutines, and waits for them. They read its parts, and each writes only its own row or result.
//
// The table is an exception: the other parts of its worker read its fields, and a batch sets those that it leaves to the next. A batch reads
// and compares its rows through its table. The parts of one worker fill in batches, rows and records, and pass them to each other.
//
// # Words
//
//   - The mark is the column that shows a row as published, such as published_at. To finish a row is to mark or delete it.
//   - A row is due if it is unpublished, its due time (if any) has come, and it does not wait behind a parked row.
//   - A row's order value is its first order column as a number, such as its seq.
//   - The bucket is the key-value bucket in NATS. It holds the parked rows, and the records that pollers share.
//   - A stream record says what a stream has acknowledged, so that a loss of messages is noticed.
//   - An outbox is set back while it is locked or has failed. The workers leave it out, and the chores try it again.
//   - A mapping describes how rows are read from a table: see mappingRecord.
package poller
