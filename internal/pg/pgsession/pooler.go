package pgsession

import (
	"regexp"

	"github.com/jackc/pgx/v5/pgconn"
)

// Poolers give all their errors the same SQLSTATE, so only the text tells them apart.
var (
	// poolerOutage matches the messages of a PgBouncer that is full, is stopping, or cannot reach the server.
	poolerOutage = regexp.MustCompile(`^(\w+_timeout|(query|connect|idle transaction|transaction) timeout)|server conn crashed|` +
		`server login has been failing|cannot connect|connect failed|no more connections allowed|client connections exceeded|shutting down|` +
		`is disabled|does not allow connections|database (removed|configuration changed)|pause mode|the database system is|` +
		`server connection closed|server DNS lookup failed|server (idle timeout|lifetime over|got dirty)|connect string changed|` +
		`(send|response from) (auth_query|login query)`)
	// poolerSecret matches those that blame the secret. PgBouncer may quote them in the message of an outage.
	poolerSecret = regexp.MustCompile(`(?i)authentication failed|password`)
	// poolerLogin matches other refused logins. PgBouncer also reports a "config error" if it loses the server while it looks the password up.
	poolerLogin = regexp.MustCompile(`(?i)authentication|login|bouncer config error`)
)

// PoolerIsOut reports whether a pooler has no session to offer for now.
func PoolerIsOut(e *pgconn.PgError) bool {
	return e.Code == "08P01" && poolerOutage.MatchString(e.Message)
}

// PoolerRefusesSecret reports whether a pooler has refused a password or certificate.
func PoolerRefusesSecret(e *pgconn.PgError) bool {
	return isOfPooler(e) && poolerSecret.MatchString(e.Message)
}

// PoolerRefusesLogin reports whether a pooler has refused a login, for any reason other than an outage.
func PoolerRefusesLogin(e *pgconn.PgError) bool {
	return PoolerRefusesSecret(e) || isOfPooler(e) && !PoolerIsOut(e) && poolerLogin.MatchString(e.Message)
}

func isOfPooler(e *pgconn.PgError) bool { return e.Code == "08P01" || e.Code == "XX000" }
