// Package missing compares outbox tables with their streams, and reads the rows that a stream lacks. verify, recover and replay publish
// exactly the rows that it calls missing.
//
// A row without a message is not always missing: its message may have expired, or another relay may have sent it. Calling such a row missing
// stores an event twice, and overlooking a missing row loses one. So most of this package decides which rows are expected to have a message.
// Only a row's own message is looked for, so a missing left message is not noticed.
//
// # Twelve rows
//
// This outbox was taken over from another relay. Its stream has removed its oldest messages, and then the slot was lost:
//
//	         first start   stream begins         Cut   slot lost
//	time  ────────┬─────────────┬─────────────────┬───────┬──────────────────────▶
//	row       1   │   2    3    │ 4    5    6   7 │   8   │   9    10    11    12
//	message       │  expired    │ ●    ●        ● │   ●   │
//	                       ▲                              └──────── Gap ─────────┘
//	                       └──────────── updated during the gap
//
// tidegate recover makes this of them:
//
//	1        The other relay had marked it. It is counted as DoneBefore.
//	2        It is older than the stream's first message, so nothing can be said. It is Older, and NotExamined.
//	3        The update has given it a transaction id of the gap, but its date is old. It is doubtful.
//	4        It is the row of the first message. The age of the others is judged by comparing them with it.
//	5, 7, 8  They are newer than row 4, so they are expected. They have their messages.
//	6        It is expected too, and has none. It is Missing.
//	9, 12    They were written and dated in the gap. They are Missing, and would be even if all messages had expired.
//	10       It was written in the gap, but backdated. Its counter shows that it is newer than row 4, so it is Missing.
//	11       It is outside outboxes[].only. It is Excluded.
//
// Without row 4's message, rows 3 and 10 would look alike. A doubtful row without a message is LeftOut, unless the operator accepts a repeat
// (Window.Doubtful). TestSelection has these rows under each kind of selection.
//
// # The steps of Compare
//
//  1. Read the facts (facts.go): the table's columns, the records from NATS, and the stream. Messages go to temporary files (messages.go).
//  2. selectRows turns the facts into a selection (selection.go). It is pure. It uses the rows of the gap (gaprows.go), where the table
//     begins in its stream (beginning.go), and the hints at a row's age (age.go).
//  3. query.go writes the SQL from the selection. PostgreSQL gives each row a state, and the rows go to temporary files too (rows.go). Rows
//     that cannot be missing are only counted (unread.go).
//  4. Rows and messages are joined in parts that fit into memory (join.go). categoryOf decides about each row without a message (absence.go).
//  5. The order of each aggregate's messages is checked (order.go).
//
// CompareGap (cut.go) takes the same steps, but reads only what follows the Cut. It gives up unless each row without a message is provably new,
// which rows 3 and 10 are not. For a plan, it also counts the older rows that may be published twice (older.go).
//
// # A new kind of selection
//
// A new way to narrow the rows, like --aggregate, is a field of Window, a term in readFilter, and a test of messages in Window.concerns. It
// also belongs in Window.IsOpenEnded, or a partial repair would close a gap. If SQL cannot always test it, follow filter.aggregate.
//
// A new rule for which rows are expected is a case in selectRows. Add what it must know to facts, and a line to TestSelection. Check
// rowsAtRisk and needsFirstRows too, which depend on the kind. Package repair decides whether a result closes a gap.
package missing
