package changes_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// In this file, a row is a string with one letter for each column: "abca-" has the key (a, b), and NULL in its last column.
// A row that does not exist is "".
const (
	null, notSent = '-', '?'
	// The first columns form the key. The index of REPLICA IDENTITY USING INDEX has one more.
	keyWidth, indexWidth, width = 2, 3, 5
)

// replicaIdentity says which old values PostgreSQL logs, and how it describes them.
type replicaIdentity struct {
	name    string
	setting byte
	// logged is how many of the first columns have their old value in the WAL, and flagged how many the relation calls its identity.
	logged, flagged int
}

var replicaIdentities = []replicaIdentity{
	{"default", 'd', keyWidth, keyWidth},
	{"index", 'i', indexWidth, indexWidth},
	{"full", 'f', width, width},
	{"full, but not on the partition", 'f', keyWidth, width},
}

// edit is an INSERT, UPDATE or DELETE of one row of a published table.
type edit struct {
	identity replicaIdentity
	// only has the selected values of each column, or "" if the column is not filtered.
	only [width]string
	// published is how many of the first columns are published.
	published     int
	before, after string
	// toasted marks the values that are stored out of line, and that the UPDATE leaves as they are.
	toasted [width]bool
	// tooLarge means that the new value of the last column is dropped because of publish.max_row.
	tooLarge bool
}

func drawEdit(r *rand.Rand) edit {
	e := edit{identity: replicaIdentities[r.IntN(len(replicaIdentities))], published: keyWidth + r.IntN(width-keyWidth+1)}
	for range r.IntN(4) {
		e.only[r.IntN(width)] = []string{"a", "ab", "a-"}[r.IntN(3)]
	}
	for column := range width {
		values := "aabc"
		if column >= indexWidth {
			values += string(null)
		}
		value := values[r.IntN(len(values))]
		e.before += string(value)
		if r.IntN(3) == 0 {
			value = values[r.IntN(len(values))]
		}
		e.after += string(value)
	}

	switch r.IntN(6) {
	case 0:
		e.before = ""
	case 1:
		e.after = ""
	case 2:
		e.tooLarge = e.after[width-1] != null
	default:
		for column := range width {
			e.toasted[column] = e.before[column] == e.after[column] && e.after[column] != null && r.IntN(4) == 0
		}
	}
	return e
}

// masked returns a row in which a letter replaces the values of some columns.
func masked(row string, letter byte, hides func(column int) bool) string {
	values := []byte(row)
	for column := range values {
		if hides(column) {
			values[column] = letter
		}
	}
	return string(values)
}

func tupleOf(row string) (tuple decoder.Tuple) {
	for _, letter := range []byte(row) {
		switch letter {
		case null:
			tuple = append(tuple, decoder.Value{Kind: decoder.ValueNull})
		case notSent:
			tuple = append(tuple, decoder.Value{Kind: decoder.ValueUnchanged})
		default:
			tuple = append(tuple, decoder.Value{Kind: decoder.ValueText, Data: []byte{letter}})
		}
	}
	return tuple
}

func lettersOf(tuple decoder.Tuple) (row string) {
	for _, v := range tuple {
		switch v.Kind {
		case decoder.ValueNull:
			row += string(null)
		case decoder.ValueUnchanged:
			row += string(notSent)
		default:
			row += string(v.Data)
		}
	}
	return row
}

func (e edit) isDropped(column int) bool  { return e.tooLarge && column == width-1 }
func (e edit) isUnlogged(column int) bool { return column >= e.identity.logged }

// hasOldRow reports whether PostgreSQL sends an old row. Without REPLICA IDENTITY FULL, an UPDATE has one only if the identity has changed
// or is stored out of line.
func (e edit) hasOldRow() bool {
	if e.before == "" || e.after == "" {
		return e.before != ""
	}
	n := e.identity.logged
	return n == width || e.before[:n] != e.after[:n] || slices.Contains(e.toasted[:n], true)
}

// message imitates pgoutput.
func (e edit) message() *decoder.Message {
	m := &decoder.Message{Kind: decoder.KindUpdate}
	m.New = tupleOf(masked(e.after, notSent, func(column int) bool { return e.toasted[column] || e.isDropped(column) }))
	switch {
	case e.before == "":
		m.Kind = decoder.KindInsert
	case e.after == "":
		m.Kind = decoder.KindDelete
	}
	if !e.hasOldRow() {
		return m
	}

	m.OldKind, m.Old = decoder.OldKey, tupleOf(masked(e.before, null, e.isUnlogged))
	if e.identity.setting == 'f' {
		m.OldKind = decoder.OldFull
	}
	return m
}

// selects reports whether the filter selects a row for certain, and whether it does for some values of those that were not sent.
func (e edit) selects(row string) (surely, possibly bool) {
	surely, possibly = row != "", row != ""
	for column, value := range row {
		if e.only[column] != "" && !strings.ContainsRune(e.only[column], value) {
			surely = false
			possibly = possibly && value == notSent
		}
	}
	return surely, possibly
}

// want returns what consumers must be told. It looks at the two versions of the row, and not at the message.
func (e edit) want() (told []string) {
	before := masked(e.before, notSent, e.isUnlogged)
	after := masked(e.after, notSent, func(column int) bool { return e.toasted[column] && e.isUnlogged(column) || e.isDropped(column) })
	had, mayHaveHad := e.selects(before)
	has, mayHave := e.selects(after)
	if had != mayHaveHad || has != mayHave {
		return []string{"undecided"}
	}

	if !e.hasOldRow() { // the filter may infer the old values of an index, but a change has only those of the key
		before = masked(before, notSent, func(column int) bool { return column >= keyWidth })
	}
	before, after = before[:min(len(before), e.published)], after[:min(len(after), e.published)]
	if had && has && before[:keyWidth] == after[:keyWidth] {
		if before == after && !e.tooLarge {
			return nil
		}
		return []string{"changed " + before + ">" + after}
	}
	if had {
		told = append(told, "removed "+before+">")
	}
	if has {
		told = append(told, "created >"+after)
		if strings.ContainsRune(after, notSent) && !e.tooLarge {
			told = append(told, "needs a copy")
		}
	}
	return told
}

func (e edit) bind(t *testing.T) (*changes.Shape, *changes.Reader) {
	shape := &changes.Shape{Name: "public.berths", Key: []int{0, 1}, Geometry: -1}
	relation := &decoder.Relation{ReplicaIdentity: e.identity.setting}
	for i, name := range [width]string{"harbour", "id", "pier", "state", "use"} {
		column := changes.Column{Name: name, TypeOID: pgtype.TextOID}
		relation.Columns = append(relation.Columns, decoder.Column{Name: name, TypeOID: pgtype.TextOID, Key: i < e.identity.flagged})
		if i < e.published {
			shape.Columns, shape.Published = append(shape.Columns, column), append(shape.Published, i)
		}
		if e.only[i] != "" {
			values := strings.Split(strings.ReplaceAll(e.only[i], string(null), event.Null), "")
			condition, err := changes.NewCondition(shape.Name, column, pgtype.TextOID, values)
			if err != nil {
				t.Fatal(err)
			}
			shape.Only = append(shape.Only, condition)
		}
	}

	reader, err := shape.Bind(relation)
	if err != nil {
		t.Fatal(err)
	}
	reader.Partial = e.identity.logged < e.identity.flagged
	return shape, reader
}

// read returns what a reader makes of the edit, in the form of want.
func (e edit) read(t *testing.T, shape *changes.Shape, reader *changes.Reader) (told []string) {
	var tooLarge error
	if e.tooLarge {
		tooLarge = &changes.TooLargeError{}
	}
	for _, c := range reader.ReadPart(e.message(), tooLarge) {
		told = append(told, fmt.Sprintf("%s %s>%s", c.Action, lettersOf(c.Old), lettersOf(c.New)))
		if c.NeedsCopy {
			told = append(told, "needs a copy")
		}

		row := e.after
		if c.Action == changes.Removed {
			row = e.before
		}
		if !slices.Equal(c.Key, shape.AppendKey(nil, tupleOf(row))) {
			t.Fatalf("%s has the key %s after %+v", c.Action, c.Key, e)
		}
		if e.tooLarge && len(c.New) == width && c.TooLarge == nil {
			t.Fatalf("%s lacks a value, but would not be parked after %+v", c.Action, e)
		}
	}
	if reader.Undecided {
		told = append(told, "undecided")
	}
	return told
}

func TestConsumersHearOfExactlyTheRowsInsideAFilter(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 1000 {
		table := drawEdit(r)
		shape, reader := table.bind(t)
		if beyondKey := strings.Join(table.only[keyWidth:], "") != ""; shape.NeedsOldRow() != beyondKey {
			t.Fatalf("the filter %q needs the old row: %t", table.only, !beyondKey)
		}

		for range 20 { // a reader reuses its buffers
			e := drawEdit(r)
			e.identity, e.only, e.published = table.identity, table.only, table.published
			if got, want := e.read(t, shape, reader), e.want(); !slices.Equal(got, want) {
				t.Fatalf("got %q, want %q after %+v", got, want, e)
			}
		}
		if got := reader.Read(&decoder.Message{Kind: decoder.KindTruncate}); len(got) != 1 || got[0].Action != changes.Truncated {
			t.Fatalf("with the filter %q, TRUNCATE becomes %+v", table.only, got)
		}
	}
}
