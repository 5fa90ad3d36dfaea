package incident

// NoLeft returns the cost of publishing rows from an outbox's table if its previous places come from the WAL.
func NoLeft(table string) Cost {
	return frame{
		before: "events that are read from ",
		after: " lack the previous place from the WAL. Unless a row has previous_place or previous_routing_key, its old area gets no left message. " +
			"Consumers of an area may keep features that have moved or were deleted: let them reload it",
	}.cost("previous_places", table, 0)
}
