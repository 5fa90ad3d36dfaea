package inbox

import (
	"database/sql"
	"encoding/json"
	"strings"
)

// Lists go to and from PostgreSQL as JSON in text, because drivers differ in how they pass arrays.

// toJSON encodes a value that consists of strings, integers and bytes.
func toJSON(value any) string {
	text, _ := json.Marshal(value) // cannot fail for those
	return withoutEscapes.Replace(string(text))
}

// withoutEscapes restores the characters outside ASCII that encoding/json escapes. PostgreSQL converts an escape to the database's
// encoding even where it does not convert text.
var withoutEscapes = strings.NewReplacer(`\\`, `\\`, `\u2028`, "\u2028", `\u2029`, "\u2029")

// fromJSON scans a column into what target points to. NULL leaves that as it is.
type fromJSON struct{ target any }

// Scan implements sql.Scanner.
func (j fromJSON) Scan(column any) error {
	var text sql.NullString
	if err := text.Scan(column); err != nil || !text.Valid {
		return err
	}
	return json.Unmarshal([]byte(text.String), j.target)
}
