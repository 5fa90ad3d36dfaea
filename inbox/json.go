package inbox

import (
	"database/sql"
	"encoding/json"
)

// Lists go to and from PostgreSQL as JSON in text, because drivers differ in how they pass arrays.

// toJSON encodes a value that consists of strings, integers and bytes.
func toJSON(value any) string {
	text, _ := json.Marshal(value) // cannot fail for those
	return string(text)
}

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
