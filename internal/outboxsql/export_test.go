package outboxsql

// OrderIsUnique reports whether a unique index covers an order.
func OrderIsUnique(o Order) bool { return o.unique }
