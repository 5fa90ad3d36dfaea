// Package unsent keeps track of outbox rows that nothing will publish by itself.
//
// A row without a message is usually harmless: its message has expired. So a slot's rows count as sent, unless a record says otherwise. Package
// records stores these records in NATS, and package rowstate turns them into the reasons that operators see. With polling, a row's mark says
// whether it was sent, and this package only counts those whose status is not known.
//
// # Five rows without a message
//
// Row 1 was marked by the application's old relay before the first start, which is called the takeover. The first start describes such rows in
// an outboxsql.Takeover. Comparisons leave them out, and maintain deletes them when they are old enough.
//
// Row 2 was pending when its outbox was added to a running source. A slot sends only later inserts, so Recorder notes the row in the
// AddedOutbox of the outbox's outboxsql.Boundary. Its reason is added_outbox. If the outbox is new, and slot.snapshot is publish, the
// start copies such rows, and then takes them out of the record.
//
// Row 3 had failed in the old relay, and someone has made it pending again. A slot sees no UPDATE. Recorder has noted it in Boundary.Withheld
// when the outbox joined the source, so Counter can tell it from a row that the slot has sent. Its reason is requeued.
//
// Row 4 was inserted while the slot ran, but the slot passed over it, or someone deleted its message. Package selfcheck finds that while the
// stream still has the neighbours, and lists it in the Missing of records.Verified. Its reason is missing.
//
// Row 5 is from before a restore, or before an upgrade from a release without boundaries. It was probably sent, but no record shows that.
// Recorder notes it in Boundary.Unproven. Its reason is unproven.
//
// Maintain keeps rows 2 to 5, however old they are. It deletes one only if it finds its message in the stream, or after tidegate recover has
// published or dismissed it, which takes it out of its record.
package unsent
