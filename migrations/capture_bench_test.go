package migrations_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// BenchmarkCapture changes 100,000 features without and with capture triggers in turn, and reports the ratio of the durations.
//
//	go test ./migrations -run '^$' -bench Capture -benchtime 10x
func BenchmarkCapture(b *testing.B) {
	url := testkit.Postgres(b, testkit.Conf("max_wal_size", "8GB")).Database(b)
	if _, err := migrations.Up(b.Context(), url, migrations.Options{}); err != nil {
		b.Fatal(err)
	}
	if _, err := (migrations.Capture{Table: "public.features"}).Create(b.Context(), url); err != nil {
		b.Fatal(err)
	}
	conn := testkit.Connect(b, url)
	run := func(statements ...string) time.Duration {
		start := time.Now()
		for _, sql := range statements {
			if _, err := conn.Exec(b.Context(), sql); err != nil {
				b.Fatalf("%s: %v", sql, err)
			}
		}
		return time.Since(start)
	}
	// Polygons of 17 positions all over Europe, in another reference system than the features table.
	run(`CREATE TABLE import AS SELECT i::bigint AS id, ST_Transform(ST_SetSRID(ST_Multi(ST_Buffer(ST_MakePoint(x, y), 0.0002, 4)), 4326), 3035) AS geom
		FROM generate_series(1, 100000) AS i, LATERAL (SELECT 5 + i % 317 * 0.03 AS x, 47 + i % 211 * 0.03 AS y) AS at`, "VACUUM ANALYZE import")
	var file bytes.Buffer
	if _, err := conn.PgConn().CopyTo(b.Context(), &file, "COPY (SELECT id, ST_Transform(geom, 4326) FROM import) TO STDOUT"); err != nil {
		b.Fatal(err)
	}
	const insert = "INSERT INTO features (id, geom) SELECT id, ST_Transform(geom, 4326) FROM import"
	for _, w := range []struct {
		name, before string
		change       func() time.Duration
	}{
		{"Copy", "", func() time.Duration { return copyIn(b, conn, file.Bytes()) }},
		{"Insert", "", func() time.Duration { return run(insert) }},
		{"Update", insert, func() time.Duration {
			return run("UPDATE features SET geom = ST_Translate(geom, 0.0001, 0), version = version + 1")
		}},
		{"UpdateProjected", "ALTER TABLE features ALTER geom TYPE geometry; INSERT INTO features (id, geom) SELECT id, geom FROM import", func() time.Duration {
			return run("UPDATE features SET geom = ST_Translate(geom, 10, 0), version = version + 1")
		}},
	} {
		b.Run(w.name, func(b *testing.B) {
			var ratios []float64
			var total [2]time.Duration
			for range b.N {
				var took [2]time.Duration
				for captured, role := range []string{"replica", "origin"} {
					run("SET session_replication_role = replica", "TRUNCATE features, feature_outbox", w.before,
						"VACUUM ANALYZE features", "CHECKPOINT", "SET session_replication_role = "+role)
					took[captured] = w.change()
					total[captured] += took[captured]
				}
				ratios = append(ratios, float64(took[1])/float64(took[0]))
			}
			var events int
			if err := conn.QueryRow(b.Context(), "SELECT count(*) FROM feature_outbox").Scan(&events); err != nil || events != 100_000 {
				b.Fatalf("%d events, %v", events, err)
			}
			slices.Sort(ratios)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(total[0].Milliseconds())/float64(b.N), "ms/without")
			b.ReportMetric(float64(total[1].Milliseconds())/float64(b.N), "ms/with")
			b.ReportMetric(ratios[len(ratios)/2], "ratio")
			b.Logf("ratios %.2f", ratios)
		})
	}
}

func copyIn(b *testing.B, conn *pgx.Conn, file []byte) time.Duration {
	start := time.Now()
	if _, err := conn.PgConn().CopyFrom(b.Context(), bytes.NewReader(file), "COPY features (id, geom) FROM STDIN"); err != nil {
		b.Fatal(err)
	}
	return time.Since(start)
}
