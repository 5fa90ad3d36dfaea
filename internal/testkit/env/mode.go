package env

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
)

// Mode is how the bridge reads the outbox.
type Mode int

// The bridge reads a slot, or polls with one of the values of poll.published.
const (
	Slot Mode = iota
	Mark
	Delete
)

// Modes returns every mode.
func Modes() []Mode { return []Mode{Slot, Mark, Delete} }

func (m Mode) String() string { return [...]string{"slot", "mark", "delete"}[m] }

// Polls reports whether the mode is one of polling.
func (m Mode) Polls() bool { return m != Slot }

// Configure sets the mode in a configuration that names its source as Config does.
func (m Mode) Configure(config string) string {
	if !m.Polls() {
		return config
	}
	return strings.Replace(config, "source: {name: app}", "source: {name: app, kind: poll}\npoll: {published: "+m.String()+"}", 1)
}

// Unpublished returns an SQL table expression for the rows that polling has not marked or deleted.
func (m Mode) Unpublished() string {
	if m == Mark {
		return "(SELECT * FROM outbox WHERE published_at IS NULL) AS outbox"
	}
	return "outbox"
}

// ledgerSQL creates the table t.From, and a trigger that copies every new row to it. A row that moves to another partition fires
// the trigger again.
func ledgerSQL(t audit.Table) string {
	columns := []string{t.ID, t.OrderBy, t.AggregateType, t.AggregateID}
	return fmt.Sprintf(`
CREATE TABLE %[1]s AS SELECT %[3]s FROM %[2]s;
ALTER TABLE %[1]s ADD PRIMARY KEY (%[5]s);
CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS
	'BEGIN INSERT INTO %[1]s VALUES (NEW.%[4]s) ON CONFLICT DO NOTHING; RETURN NULL; END';
CREATE TRIGGER record AFTER INSERT ON %[2]s FOR EACH ROW EXECUTE FUNCTION record()`,
		t.From, t.Name, strings.Join(columns, ", "), strings.Join(columns, ", NEW."), t.ID)
}
