package grants

import (
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// PlanetScale and Supabase's shared pooler route by the user name, ROLE.SUFFIX. The script must grant to ROLE.

// roleAt returns the role as which a connection logs in on a service.
func roleAt(c *pgconn.Config, provider string) string {
	isSupabasePooler := provider == "supabase" && !strings.HasSuffix(c.Host, ".supabase.co")
	if provider == "planetscale" || isSupabasePooler {
		return pgrole.WithoutSuffix(c.User)
	}
	return pgrole.OfConfig(c)
}

// mayHaveSuffix reports whether only the server can show if a part of the role's name is a suffix.
func (n *needs) mayHaveSuffix() bool {
	return n.detects && n.roleIsWholeUser && pgrole.WithoutSuffix(n.role) != n.role
}

// checkSuffix stops the script before it creates a role whose name may include a suffix. The user's --role decides.
func (s *script) checkSuffix() {
	if !s.mayHaveSuffix() {
		return
	}

	short := pgrole.WithoutSuffix(s.role)
	hint := "This service can route by the user name, ROLE.SUFFIX. Repeat tidegate init --sql with --role " + shquote.Word(short) + ". " +
		"If the dot belongs to the role's name, use --role " + shquote.Word(s.role) + " instead."
	s.do(`BEGIN
  IF %s AND %s THEN
    RAISE EXCEPTION 'the user %% of postgres.url is no role', %s USING HINT = %s;
  END IF;
END`, missing(s.role), anyRole(OwnRole("planetscale"), OwnRole("supabase")), pgquote.Literal(s.role), pgquote.Literal(hint))
}
