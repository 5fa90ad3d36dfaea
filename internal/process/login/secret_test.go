package login

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestOnlyARefusedSecretNeedsAnotherOne(t *testing.T) {
	const outage = "server login has been failing, "
	for _, c := range []struct {
		code, message string
		want          bool
	}{
		{"28P01", `password authentication failed for user "app"`, true},
		{"08P01", "SASL authentication failed", true},
		{"08P01", outage + "cached error: password authentication failed (server_login_retry)", true},
		{"08P01", outage + "try again later (server_login_retry)", false},
		{"08P01", outage + "cached error: connect failed (server_login_retry)", false},
		{"08P01", "bouncer config error", false},
		{"28000", `no pg_hba.conf entry for host "10.0.0.1"`, false},
	} {
		err := errors.Join(&pgconn.ConnectError{}, &pgconn.PgError{Code: c.code, Message: c.message})
		if got := NeedsSecret(err); got != c.want {
			t.Errorf("%s: %v, want %v", c.message, got, c.want)
		}
	}
}
