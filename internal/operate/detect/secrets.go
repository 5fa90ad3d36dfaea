package detect

import (
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"
)

// Secrecy is a guess at whether a column holds secrets.
type Secrecy int

// The guesses.
const (
	Harmless Secrecy = iota
	Doubtful
	Secret
)

// These match the words of a name, in lower case and separated by spaces.
var (
	secretColumn = regexp.MustCompile(`passw|pass ?phrase|passcode|credential|(secret|token|pwd)s?\d*\b|` +
		`(api|app|priv|private|access|secret|hmac|crypt|crypto|cryption|enc|aes|sign|signing|signature|auth|master|session|license|licence|shared|activation|reset|recovery|server|stream|webhook) ?keys?\b|` +
		`\b(auth|authorization|access|backup|recovery|reset|verification|confirmation|activation|security|device|mfa|2fa|factor) (codes?|answer|stamp)\b|` +
		`card ?number|snmp community|social security|code verifier|connection string|key (hash|digest|material)|hashed key|` +
		`\b(pass|pw|salt|[th]?otp|ssn|cvv|cvc|ha1b?|psk|jwt|dsn|bearer|mnemonic|keystore|ciphertext|b?crypt|(en)?crypted)\b`)
	// describing matches a column that only says something about a secret.
	describing     = regexp.MustCompile(`\b(type|kind|count|length|format|algorithm|method|policy|status|at|date|time|expires|expiry|expiration|ttl|endpoint)$`)
	doubtfulColumn = regexp.MustCompile(`\b(keys?|hash|digest|pin|nonce|seed|iv|auth|authorization|cookies?|cert|certificate|pem|iban|passport|` +
		`env|headers|config|configuration|settings|webhook url|session id|session data)$`)

	secretTable = regexp.MustCompile(`(token|secret|credential|password|passcode|session|apikey|keypair|\bkey|\bjwk|\b[th]?otp|\bvault|` +
		`(auth|authorization|backup|recovery|verification) code|password (reset|history|histories))s?$`)
	doubtfulTable = regexp.MustCompile(`(setting|config|configuration|variable|option|preference|param|parameter|macro|webhook|invite|invitation|grant|authenticator|factor)s?$`)
	// content matches the column that holds what its table is named after.
	content = regexp.MustCompile(`\b(value|val|key|code|hash|digest|data|content|payload|blob|sid|session ?id)$`)
)

// holdsNoSecret lists the types that have no room for one.
var holdsNoSecret = []uint32{pgtype.BoolOID, pgtype.DateOID, pgtype.TimestampOID, pgtype.TimestamptzOID, pgtype.IntervalOID}

// SecrecyOf judges a column by its name, its type, and the name of its table, which is given as schema.table.
// typ is the OID of the type. init publishes only a Harmless column. The first case that fits decides, so token_type is
// harmless although it names a token.
func SecrecyOf(table, column string, typ uint32) Secrecy {
	_, bare, _ := strings.Cut(table, ".")
	of, name := strings.TrimSpace(words(bare)), strings.TrimSpace(words(column))
	number := typ == pgtype.Int2OID || typ == pgtype.Int4OID || typ == pgtype.Int8OID
	refers := strings.HasSuffix(name, "id") && (number || typ == pgtype.UUIDOID)
	switch {
	case slices.Contains(holdsNoSecret, typ), refers, number && strings.HasSuffix(name, "tokens"), describing.MatchString(name):
		return Harmless
	case secretColumn.MatchString(name), secretTable.MatchString(of) && content.MatchString(name):
		return Secret
	case number && name != "pin":
		return Harmless
	case doubtfulColumn.MatchString(name), secretTable.MatchString(of) && name == "id":
		return Doubtful
	case doubtfulTable.MatchString(of) && (content.MatchString(name) || name == "url"):
		return Doubtful
	}
	return Harmless
}

// personalColumn matches the words of a name that ends with a way to reach a person, or with a date of birth.
var personalColumn = regexp.MustCompile(`(e ?mails?|\bmail|(\b|tele|cell|mobile|home|work)phones?|\b(tel|mobile|fax|msisdn))( ?(address(es)?|addr|numbers?|num|nr|no|e164))? ?\d*$|` +
	`\b(date ?of ?birth|birth ?(date|day|year)|year of birth|dob|born (on|at))$`)

// IsPersonal reports whether a column's name suggests personal data: an email address, a phone number or a date of birth.
// typ is the OID of its type.
func IsPersonal(column string, typ uint32) bool {
	return typ != pgtype.BoolOID && personalColumn.MatchString(strings.TrimSpace(words(column)))
}

func isSecret(table, column string, typ uint32) bool { return SecrecyOf(table, column, typ) == Secret }

// mayBeSensitive reports whether a column that is not Secret may hold secrets or personal data.
func mayBeSensitive(table, column string, typ uint32) bool {
	secrecy := SecrecyOf(table, column, typ)
	return secrecy == Doubtful || secrecy == Harmless && IsPersonal(column, typ)
}
