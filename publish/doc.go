// Package publish is the JetStream side of the bridge: the connection, streams, and what is read back from them.
//
// Begin with [Connect] and [Conn.EnsureStream]. The package's Example stores one message, and the example JetStream of
// [github.com/tidegate-cdc/tidegate/slot] stores the rows of a replication slot. Most other names serve a bridge that resumes after a
// failure. To run such a bridge, use [github.com/tidegate-cdc/tidegate/bridge].
//
// Conn is the connection to NATS. Checkpoint records in NATS how far rows are stored, and the next session resumes from it. Tail
// holds what a stream already has after the checkpoint. Verifier checks that a stream still holds what it acknowledged. Package
// internal/ordered decides which message is sent when.
//
// No name of this package is promised to stay from one release to the next.
package publish
