// Package pgrole tells the role from the user name of a connection. Some services route by that name: a client logs in as ROLE.SUFFIX,
// and PostgreSQL sees only ROLE.
package pgrole

import (
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// Suffix returns what a user name has after the role that the server has seen, with its dot: ".b7x2" for admin.b7x2 and admin.
// It returns "" if the user name is not that role and a suffix.
func Suffix(user, role string) string {
	if !strings.HasPrefix(user, role+".") {
		return ""
	}
	return user[len(role):]
}

// WithoutSuffix returns a user name up to its last dot.
func WithoutSuffix(user string) string {
	if dot := strings.LastIndex(user, "."); dot > 0 {
		return user[:dot]
	}
	return user
}

// OfConfig returns the role of a connection that is not open. Only the hosts of PlanetScale and of Supabase's shared pooler show that the
// user name has a suffix. Elsewhere a dot belongs to the role.
func OfConfig(c *pgconn.Config) string {
	host := strings.ToLower(c.Host)
	if strings.HasSuffix(host, ".psdb.cloud") || strings.HasSuffix(host, ".pooler.supabase.com") {
		return WithoutSuffix(c.User)
	}
	return c.User
}

// OfSession returns the role of an open connection that was made with c. It sends no query.
func OfSession(conn *pgconn.PgConn, c *pgconn.Config) string {
	if role := conn.ParameterStatus("session_authorization"); role == c.User || Suffix(c.User, role) != "" {
		return role
	}
	return OfConfig(c)
}
