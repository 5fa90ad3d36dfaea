package grants

import (
	"strings"
	"unicode"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// PostgreSQL converts the names in a statement to the database's encoding, but not the names of role and database in a login.

func isASCII(name string) bool {
	return !strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII })
}

// checkRoleName fails where the script would create a role that cannot log in.
func (s *script) checkRoleName() {
	if isASCII(s.role) {
		return
	}
	s.do(`BEGIN
  IF current_setting('server_encoding') NOT IN ('UTF8', 'SQL_ASCII') THEN
    RAISE EXCEPTION 'role %% could not log in to a database in %%', %s, current_setting('server_encoding')
      USING HINT = 'Choose a role whose name has only ASCII characters.';
  END IF;
END`, pgquote.Literal(s.role))
}

func grantConnect(database string, roles ...string) string {
	return "GRANT CONNECT ON DATABASE " + pgquote.Ident(database) + " TO " + pgquote.Idents(roles...)
}

// letConnect returns the statement that allows a role to connect to the database.
func (s *script) letConnect(role string) string {
	if isASCII(s.database) {
		return grantConnect(s.database, role)
	}
	return block("BEGIN\n  EXECUTE format('GRANT CONNECT ON DATABASE %I TO %I', current_database(), " + pgquote.Literal(role) + ");\nEND")
}
