package detect

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// ownFeatures is the table of features that tidegate migrate creates.
const ownFeatures = "public.features"

// findPreviousPlace decides how the bridge learns where a feature was, without which the feature stays in the copies of its old area. A source
// that publishes the outbox already keeps its way. It reads g.Own.
func findPreviousPlace(ctx context.Context, conn *pgx.Conn, g *guess, all []*relation) {
	followed, mayFollow := readFollowing(ctx, conn, g.Feature)
	hasColumn := g.t.column("previous_place") != nil || g.t.column("previous_routing_key") != nil
	captured := slices.ContainsFunc(all, func(r *relation) bool { return r.Name == g.Feature.Table && r.capturedTo == g.Table })
	isOwn := g.Own && g.Feature.Table == ownFeatures
	isNewAndOwn := isOwn && !g.Streamed && !captured // capture triggers fill the column

	switch {
	case g.Streamed && followed, isNewAndOwn && mayFollow:
		g.followsFeatures = true
	case isNewAndOwn:
		g.note("The WAL cannot say where a feature of " + ownFeatures + " was, so write previous_place with each move (docs/maps.md#where-a-feature-was-before).")
	case hasColumn:
	case g.Published:
		g.note("A feature that moves or is deleted sends no message to its old area. tidegate doctor prints the fix.")
	default:
		askPreviousPlace(g, mayFollow)
	}
}

// askPreviousPlace asks about an outbox without a column for the previous place. Only a slot can take that from the WAL.
func askPreviousPlace(g *guess, mayFollow bool) {
	column := "previous_place float8[]"
	if g.t.first("routing_key", "h3", "h3_cell", "cell") != "" { // the bridge may compute another cell than the application
		column = "previous_routing_key text"
	}
	q := config.Question{
		Key: "geometry",
		Text: "How does the bridge learn where a feature was? Without that, one that moves or is deleted sends no message to its old area. " +
			"If the application is to write it, add the column " + column + ": tidegate doctor prints the SQL.",
		Answers: []config.Answer{{Value: "lookup", Meaning: "from that column; as long as there is none, a moved feature stays in its old area"}},
	}
	g.forPolling = append(g.forPolling, q)
	if mayFollow {
		fromWAL := config.Answer{Value: "wal", Meaning: "from the WAL: init --sql gives " + g.Feature.Table + " REPLICA IDENTITY FULL, so each update also writes the old row"}
		q.Answers = []config.Answer{fromWAL, q.Answers[0]}
	}
	g.forSlot = append(g.forSlot, q)
}

// readFollowing reports whether a publication of features has the table, and whether the table suits geometry: wal with REPLICA IDENTITY FULL.
// After an error, both are false.
func readFollowing(ctx context.Context, conn *pgx.Conn, f config.Feature) (followed, mayFollow bool) {
	query := `SELECT EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
			WHERE r.prrelid = features.oid AND p.pubupdate AND right(p.pubname::text, 9) = '_features'),
		features.relpersistence = 'p' AND ` + pgcatalog.NotFull("features.oid") + ` IS NULL
			AND (features.relreplident IN ('f', 'i') OR features.relreplident = 'd' AND EXISTS (SELECT FROM pg_index WHERE indrelid = features.oid AND indisprimary AND indimmediate))
			AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = features.oid AND attname = ANY ($2::name[]) AND attgenerated <> '')
		FROM pg_class features WHERE features.oid = to_regclass($1)`
	read := append([]string{f.Geometry, f.Version}, f.ID...)
	if err := conn.QueryRow(ctx, query, pgquote.Table(f.Table), read).Scan(&followed, &mayFollow); err != nil {
		return false, false
	}
	return followed, mayFollow
}

// MayFollowFeatures reports whether the outbox has geometry: wal, or may get it by an answer. Call For first.
func MayFollowFeatures(f Find) bool {
	offersWAL := func(q config.Question) bool { return q.Key == "geometry" && q.Answers[0].Value == "wal" }
	return f.Keys["geometry"] == "wal" || slices.ContainsFunc(f.Questions, offersWAL)
}
