package grants

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
)

// generated matches the passwords of NewPassword. They cannot be guessed from their hash, and SASLprep leaves them unchanged.
var generated = regexp.MustCompile(`^[A-Z2-7]{26,}$`)

// NewPassword returns a random password. If postgres.password holds it, SQL creates the role with it.
func NewPassword() string { return rand.Text() }

// passwordClause returns the PASSWORD of CREATE ROLE as a SCRAM verifier (RFC 5803), like psql's \password. It returns "" unless the
// role's password is from NewPassword: scripts are passed around, and servers log statements.
// The role must also be that of postgres.url. The clause begins with a space, and has a new salt each time.
func passwordClause(c *config.Config, role string) (string, error) {
	logsIn := role == roleOf(c.Postgres.URL, "") || role == pgrole.WithoutSuffix(userOf(c.Postgres.URL))
	if !logsIn || !generated.MatchString(c.Postgres.Password) {
		return "", nil
	}
	const iterations = 4096
	salt := []byte(rand.Text())
	salted, err := pbkdf2.Key(sha256.New, c.Postgres.Password, salt, iterations, sha256.Size)
	if err != nil {
		return "", fmt.Errorf("hash the password: %w", err)
	}
	key := func(name string) []byte {
		mac := hmac.New(sha256.New, salted)
		mac.Write([]byte(name))
		return mac.Sum(nil)
	}
	stored, text := sha256.Sum256(key("Client Key")), base64.StdEncoding.EncodeToString
	return fmt.Sprintf(" PASSWORD 'SCRAM-SHA-256$%d:%s$%s:%s'", iterations, text(salt), text(stored[:]), text(key("Server Key"))), nil
}

// checkHashIsTaken stops the script before it gives a hashed password to Neon, which accepts only plain text. A superuser shows that the
// server is not Neon's, although a restored dump may have brought Neon's role along.
func (s *script) checkHashIsTaken() {
	if s.password == "" {
		return
	}

	ways := []string{"Create role " + s.role + " in the console first, and write its password to the file of postgres.password_file. Then run this script again."}
	if s.cfg.Polls() {
		ways = append(ways, "A role from the console is an administrator. For fewer privileges, run this instead, with the text of that file in place of the dots:",
			"CREATE ROLE "+pgquote.Ident(s.role)+" LOGIN PASSWORD '...';")
	}
	lines := []string{each(ways, pgquote.Literal), s.furtherOwners(), furtherGrants(s.toPublish())}

	s.do(`BEGIN
  IF %s AND %s
    AND NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'cannot create role %%: Neon accepts no hashed password', %s USING HINT = %s;
  END IF;
END`, missing(s.role), anyRole(OwnRole("neon")), pgquote.Literal(s.role), joinLines(lines))
}

// roleSection begins the section that creates the bridge's role.
func (s *script) roleSection(title string) {
	if s.password != "" {
		s.section(title, "A new role gets the password of postgres.password_file, given here as a salted hash. An existing role keeps its own.")
		s.checkHashIsTaken()
		return
	}
	s.section(title+" This sets no password: set one ("+HowToSetPassword(s.provider.name, s.role)+"),",
		"and pass it to tidegate through PGPASSFILE, PGPASSWORD or postgres.password_file.")
}

// HowToSetPassword completes "set a password" for a role on a service. psql's command sends a hash, which Neon refuses.
func HowToSetPassword(provider, role string) string {
	if provider == "neon" {
		return "in the console, or with ALTER ROLE and the password in plain text"
	}
	return "in psql with " + SetPassword(role)
}

var lowerCase = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

// SetPassword returns psql's command that sets the password of a role. It reads no escapes, so an unprintable name is left out.
func SetPassword(role string) string {
	switch {
	case lowerCase.MatchString(role):
	case strings.ContainsFunc(role, func(r rune) bool { return !unicode.IsPrint(r) }):
		role = "<role>"
	default:
		role = pgquote.Ident(role)
	}
	return `\password ` + role
}
