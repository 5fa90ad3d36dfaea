package privilege

// Advice for what the administrator of a managed database may be unable to change.
const (
	// OnlyProvider follows a statement that can need a superuser.
	OnlyProvider = "If none of your roles may do that, only your provider can."
	// WithoutSlot is the way that remains if no slot can be had.
	WithoutSlot = "A new source can poll its outboxes instead: set source.kind: poll, and run the output of tidegate init --sql"
)
