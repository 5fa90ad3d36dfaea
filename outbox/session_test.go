package outbox_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
	"github.com/tidegate-cdc/tidegate/outbox"
)

func TestNameWithoutSchemaFollowsTheSearchPath(t *testing.T) {
	t.Parallel()
	url := database(t)
	tenants := []string{"t1", "t2"}
	for _, tenant := range tenants {
		testkit.Exec(t, url, fmt.Sprintf(`CREATE SCHEMA %[1]s; CREATE TABLE %[1]s.outbox (LIKE outbox INCLUDING ALL);
			CREATE TABLE %[1]s.features (LIKE features INCLUDING ALL); CREATE TABLE %[1]s.feature_outbox (LIKE feature_outbox INCLUDING ALL)`, tenant))
		if _, err := (migrations.Capture{Table: tenant + ".features", Outbox: tenant + ".feature_outbox"}).Create(t.Context(), url); err != nil {
			t.Fatal(err)
		}
	}

	ctx := t.Context()
	for id, d := range drivers {
		inTx(t, url, d.mode, d.sql, func(tx any) (err error) {
			for _, tenant := range tenants { // on one connection, which keeps its prepared statements
				event := outbox.Event{AggregateType: "job", AggregateID: "1", Type: tenant}
				create := statement(ctx, tx, fmt.Sprintf("INSERT INTO features (id) VALUES (%d)", id))
				err = errors.Join(err, statement(ctx, tx, "SET LOCAL search_path = "+tenant+", public")(),
					outbox.Outbox{Table: "outbox"}.Write(ctx, tx, event),
					outbox.Features{Table: "features", Outbox: "feature_outbox"}.Write(ctx, tx, &outbox.Feature{ID: id, Type: tenant}, create))
			}
			shared := outbox.Event{AggregateType: "job", AggregateID: "1", Type: "public"}
			return errors.Join(err, outbox.Write(ctx, tx, shared))
		})
	}

	for _, table := range []string{"t1.outbox", "t2.outbox", "t1.feature_outbox", "t2.feature_outbox", "public.outbox"} {
		query := fmt.Sprintf("SELECT count(*) = %d AND bool_and(event_type = split_part('%s', '.', 1)) FROM %[2]s", len(drivers), table)
		if !testkit.Value[bool](t, url, query) {
			t.Errorf("%s has the events %q", table, testkit.Column[string](t, url, "SELECT event_type FROM "+table))
		}
	}
}

func TestTextSurvivesTheDatabasesEncoding(t *testing.T) {
	t.Parallel()
	for _, encoding := range []string{"LATIN1", "SQL_ASCII", "UTF8"} {
		url := testkit.SharedPostgres(t).EncodedDatabase(t, encoding)
		if _, err := migrations.Up(t.Context(), url, migrations.Options{CreatePostGIS: encoding == "LATIN1"}); err != nil {
			t.Fatal(err)
		}
		for id, d := range drivers {
			sessions := []string{url + "&client_encoding=UTF8"}
			if d.mode != "simple_protocol" { // pgx refuses it in another encoding
				sessions = append(sessions, url+"&client_encoding="+encoding)
			}
			for i, session := range sessions {
				inTx(t, session, d.mode, d.sql, func(tx any) error {
					err := outbox.Write(t.Context(), tx, outbox.Event{AggregateType: "ä", AggregateID: "ä", Type: "ä", Payload: "ä", Headers: map[string]string{"A": "ä"}})
					if err != nil || encoding != "LATIN1" {
						return err
					}
					create := statement(t.Context(), tx, fmt.Sprintf("INSERT INTO features (id) VALUES (%d)", 2*id+i))
					return outbox.WriteFeature(t.Context(), tx, &outbox.Feature{ID: 2*id + i, Type: "ä"}, create)
				})
			}
		}

		texts := "SELECT unnest(ARRAY[aggregate_type, aggregate_id, event_type, payload #>> '{}', headers ->> 'A']) FROM outbox"
		if encoding == "LATIN1" {
			texts += " UNION SELECT event_type FROM feature_outbox"
		}
		if got := testkit.Value[string](t, url, "SELECT string_agg(DISTINCT encode(convert_to(v, 'UTF8'), 'hex'), ' ') FROM ("+texts+") AS stored (v)"); got != "c3a4" {
			t.Errorf("%s: ä is stored as %s", encoding, got)
		}
	}
}
