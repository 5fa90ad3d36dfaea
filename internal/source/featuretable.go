package source

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/slot"
)

// addFeatureTable adds the table of a look-up to those whose changes come with the slot's stream.
// Outboxes that read the same columns of a table share one result. It also extends s.Slot, so it may be called only while New runs.
func (s *Source) addFeatureTable(t *lookup.Table) *features.Table {
	same := func(f *features.Table) bool {
		sameRows := f.Name == t.Table && slices.Equal(f.ID, t.ID)
		sameColumns := f.Version == t.Version && f.Geometry == t.Geom && slices.Equal(f.Properties, t.Properties)
		return sameRows && sameColumns
	}
	if i := slices.IndexFunc(s.FeatureTables, same); i >= 0 {
		return s.FeatureTables[i]
	}
	f := &features.Table{Number: len(s.FeatureTables), Name: t.Table, ID: t.ID, Version: t.Version, Geometry: t.Geom, Properties: t.Properties}
	s.FeatureTables = append(s.FeatureTables, f)
	s.Slot.Features = s.Config.Slot.FeaturesPublication
	if !slices.Contains(s.Slot.FeatureTables, t.Table) {
		s.Slot.FeatureTables = append(s.Slot.FeatureTables, t.Table)
	}
	if s.Slot.FeatureColumns == nil {
		s.Slot.FeatureColumns = map[string][]string{}
	}
	s.Slot.FeatureColumns[t.Table] = slices.Concat(s.Slot.FeatureColumns[t.Table], t.ID, []string{t.Version, t.Geom}, t.Properties)
	return f
}

// EnsureFeatures checks that the features' publication includes the tables, or creates it. It need not include those that were
// dropped, renamed or replaced since known, which may be nil. That concerns only their outboxes, and a stop would bring no change back.
func (s *Source) EnsureFeatures(ctx context.Context, sql *pgx.Conn, known *slot.Catalog, create bool) error {
	if s.Slot.Features == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	hasLeft := func(now *slot.Catalog, table string) bool {
		return now.Features[table].Absent || now.Features[table].Unlisted
	}
	return s.checkRemaining(ctx, sql, known, s.Slot.FeatureTables, hasLeft, func(remaining []string) error {
		c := s.Slot
		c.FeatureTables = remaining
		_, err := slot.EnsureFeatures(ctx, sql, c, create)
		return err
	})
}
