package detect

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// OfferNoColumn removes the questions whether to add a column, which package test/outboxes tests.
func OfferNoColumn(f *Find) {
	offers := func(q config.Question) bool {
		_, offersSQL := q.WithoutSQL()
		return offersSQL
	}
	f.forSlot, f.forPolling = slices.DeleteFunc(f.forSlot, offers), slices.DeleteFunc(f.forPolling, offers)
}
