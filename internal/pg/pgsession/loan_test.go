package pgsession_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestALentConnectionReturnsOnlyIdleAndToAWaitingOwner(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	for name, c := range map[string]struct {
		statement             string
		ownerLeaves, wantOpen bool
	}{
		"idle":           {"SELECT 1", false, true},
		"in transaction": {"BEGIN", false, false},
		"abandoned":      {"SELECT 1", true, false},
	} {
		t.Run(name, func(t *testing.T) {
			loans, own := make(pgsession.Loans), testkit.Connect(t, url)
			if loans.Borrow() != nil || loans.Return(t.Context(), own) {
				t.Fatal("a connection was lent without an owner")
			}
			owner, leave := context.WithCancel(t.Context())
			defer leave()
			returned := make(chan bool, 1)
			go func() { returned <- (<-loans).Grant(owner, own) }()

			var lent *pgx.Conn
			testkit.Eventually(t, time.Minute, func() bool { lent = loans.Borrow(); return lent != nil }, "the owner lends")
			if _, err := lent.Exec(t.Context(), c.statement); err != nil {
				t.Fatal(err)
			}
			if c.ownerLeaves {
				leave()
				if <-returned {
					t.Error("the owner has the connection too")
				}
			}
			if !loans.Return(t.Context(), lent) || !c.ownerLeaves && !<-returned {
				t.Error("the connection was not returned")
			}
			if own.IsClosed() == c.wantOpen {
				t.Errorf("closed: %t", own.IsClosed())
			}
		})
	}
}
