package pgsession_test

import (
	"errors"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestBalancerIsRefusedOnlyIfAStandbyAnswers(t *testing.T) {
	s := env.New(t, env.Options{})
	standby := s.AddStandby(t)
	for _, c := range []struct {
		name, url, readOnly string
		want                error
	}{
		{"a primary", s.URL, "off", nil},
		{"a primary whose transactions are read-only by default", s.URL, "on", nil},
		{"a standby", standby.URL("postgres"), "off", pgsession.ErrBalanced},
	} {
		conn := testkit.Connect(t, c.url)
		if _, err := conn.Exec(t.Context(), "SET default_transaction_read_only = "+c.readOnly); err != nil {
			t.Fatal(err)
		}
		if err := pgsession.RefuseBalancer(t.Context(), conn.PgConn(), "a proxy's port"); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}
