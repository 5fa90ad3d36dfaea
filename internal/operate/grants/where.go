package grants

import (
	"strconv"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Unless a provider is named, the script finds out where it runs, by the roles that the server has.

// givesAttribute is the condition that the role which runs the script has what PostgreSQL asks of one that grants REPLICATION.
const givesAttribute = `(SELECT rolsuper OR rolreplication AND current_setting('server_version_num')::int >= 160000
      FROM pg_roles WHERE rolname = current_user)`

// byService returns PL/pgSQL that runs the statements for the service's kind of role. A role that can grant the attribute does so even where
// a service's role exists, since a restored dump may have brought that along.
func (s *script) byService(statements func(provider) string) string {
	if !s.detects {
		return statements(s.provider)
	}

	branches := "CASE"
	for _, p := range providers {
		if p.sign != "" && p.role != byAttribute {
			branches += "\n  WHEN " + anyRole(p.sign) + " -- " + p.title + "\n    AND NOT " + givesAttribute + " THEN\n  " + statements(p)
		}
	}
	return branches + "\n  ELSE\n  " + statements(s.provider) + "\n  END CASE;"
}

// managed returns the condition that the script runs on a managed service.
func (s *script) managed() string {
	if !s.detects {
		return strconv.FormatBool(s.provider.name != "self")
	}

	var signs []string
	for _, p := range providers {
		if p.sign != "" {
			signs = append(signs, p.sign)
		}
	}
	return anyRole(signs...)
}

// anyRole returns the condition that one of some roles exists.
func anyRole(names ...string) string {
	return "EXISTS (SELECT FROM pg_roles WHERE rolname IN (" + each(names, pgquote.Literal) + "))"
}
