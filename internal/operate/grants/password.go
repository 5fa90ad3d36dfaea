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
)

// generated matches the passwords of NewPassword. They cannot be guessed from their hash, and SASLprep leaves them unchanged.
var generated = regexp.MustCompile(`^[A-Z2-7]{26,}$`)

// NewPassword returns a random password. If postgres.password holds it, SQL creates the role with it.
func NewPassword() string { return rand.Text() }

// passwordClause returns the PASSWORD of CREATE ROLE as a SCRAM verifier (RFC 5803), like psql's \password. It returns "" unless the
// role's password is from NewPassword: scripts are passed around, and servers log statements.
// The role must also be that of postgres.url. The clause begins with a space, and has a new salt each time.
func passwordClause(c *config.Config, role string) (string, error) {
	if role != roleOf(c.Postgres.URL) || !generated.MatchString(c.Postgres.Password) {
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

// roleSection begins the section that creates the bridge's role.
func (s *script) roleSection(title string) {
	if s.password != "" {
		s.section(title, "A new role gets the password of postgres.password_file, given here as a salted hash. An existing role keeps its own.")
		return
	}
	s.section(title+" This sets no password: set one (in psql: "+SetPassword(s.role)+"),",
		"and pass it to tidegate through PGPASSFILE, PGPASSWORD or postgres.password_file.")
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
