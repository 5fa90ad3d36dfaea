package features

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// tupleOf reads one value from each letter. - is NULL, and ~ was not sent.
func tupleOf(letters string) (row decoder.Tuple) {
	for _, letter := range []byte(letters) {
		switch letter {
		case '-':
			row = append(row, decoder.Value{Kind: decoder.ValueNull})
		case '~':
			row = append(row, decoder.Value{Kind: decoder.ValueUnchanged})
		default:
			row = append(row, decoder.Value{Kind: decoder.ValueText, Data: []byte{letter}})
		}
	}
	return row
}

// addChange adds "new", "old>new", ">new" or "old>", and then overwrites its buffers, as the next message does.
func addChange(c *Changes, at Columns, step string) {
	old, now, existed := strings.Cut(step, ">")
	m := &decoder.Message{Kind: decoder.KindUpdate, OldKind: decoder.OldFull, Old: tupleOf(old), New: tupleOf(now)}
	switch {
	case !existed:
		m = &decoder.Message{Kind: decoder.KindInsert, New: tupleOf(step)}
	case old == "":
		m.OldKind = decoder.OldNone
	case now == "":
		m.Kind = decoder.KindDelete
	}

	FillUnchanged(m)
	c.Add(at, m)
	for _, v := range slices.Concat(m.Old, m.New) {
		clear(v.Data)
	}
}

func placeOf(v *Version) string {
	if v == nil {
		return "?"
	}
	return cmp.Or(string(v.Geometry), "-")
}

// A row is its id, version, geometry and property. "@a2" is an event about version 2 of a, which gets a previous and a present geometry.
func TestAnEventGetsOnlyGeometriesThatItsTransactionProves(t *testing.T) {
	const full, byID, byOther = identityFull, 'd', 'i'
	for _, tc := range []struct {
		identity    byte
		steps, want string
	}{
		{full, "a1Ap>~2B~ @a2", "AB"},
		{full, "a1Ap a1Ap>a2Bp @a2", "?B"},
		{full, "a1-p>a2Bp @a2", "-B"},
		{full, "a1Ap>a2-p @a2", "A-"},
		{full, "a--->a2Bp @a2", "?B"},
		{full, "a1Ap> @a2", "A?"},
		{full, "a1Ap>b2Bp @a2 @b2", "A? ?B"},
		{full, "a1Ap> a2Bp @a3 @a2", "?? AB"},
		{full, "a1Ap>a2Bp @a2 a2Bp> @a3", "AB B?"},
		{full, "a1Ap>a2Bp commit @a2 a2Bp>a3Cp @a3", "?? BC"},
		{full, "missed a1Ap>a2Bp @a2 commit a2Bp>a3Cp @a3", "?B BC"},
		{full, "a1Ap>a2Bp evict a2Bp>a3Cp @a3", "?C"},
		{byID, ">a2~p @a2", "??"},
		{byID, "a1Ap >a2Bp >a3~p @a1 @a3", "?A ?B"},
		{byID, "a1Ap a--->b2~p @b2", "?A"},
		{byID, "a1Ap a--->b2Bp c--->a1~p @a1", "??"},
		{byID, "a1Ap >a2B~ >a3~p @a2 @a3", "?? ??"},
		{byID, "a1Ap >a1Bp evict >a2~p @a1 @a2", "?B ?B"},
		{byID, "a1Ap evict >a2~p @a1 @a2", "?? ??"},
		{byOther, "a1Ap >a2~p @a2", "??"},
	} {
		table := &Table{ID: []string{"id"}, Version: "version", Geometry: "geom", Properties: []string{"name"}}
		columns := []decoder.Column{{Name: "id", Key: tc.identity != byOther}, {Name: "version"}, {Name: "geom"}, {Name: "name"}}
		at, _ := table.Columns(&decoder.Relation{ReplicaIdentity: tc.identity, Columns: columns})
		c := NewChanges(1 << 20)

		var got []string
		for step := range strings.FieldsSeq(tc.steps) {
			switch {
			case step == "commit":
				c.Reset()
			case step == "missed":
				c.Missed()
			case step == "evict":
				c.dropOldest()
			case step[0] == '@':
				id := []byte(step[1:2])
				now, _ := c.Find(table, id, []byte(step[2:]))
				got = append(got, placeOf(c.RecordEvent(nil, table, id, now))+placeOf(now))
			default:
				addChange(&c, at, step)
			}
		}
		if strings.Join(got, " ") != tc.want {
			t.Errorf("%c, %s: got %s, want %s", tc.identity, tc.steps, got, tc.want)
		}
	}
}

func TestKeysAndPropertiesAreWrittenAsPostgreSQLDoes(t *testing.T) {
	table := &Table{ID: []string{"b", "a"}, Version: "c", Geometry: "c", Properties: []string{"a", "c"}}
	at, _ := table.Columns(&decoder.Relation{Columns: []decoder.Column{{Name: "a", TypeOID: 25}, {Name: "b", Key: true}, {Name: "c", TypeOID: 23}}})
	for _, tc := range [][3]string{
		{"x", `{1,x}`, `("x",)`},
		{"", `{1,""}`, `("",)`},
		{"Null", `{1,"Null"}`, `("Null",)`},
		{",", `{1,","}`, `(",",)`},
		{" ", `{1," "}`, `(" ",)`},
		{"}", `{1,"}"}`, `("}",)`},
		{`"`, `{1,"\""}`, `("""",)`},
		{`\`, `{1,"\\"}`, `("\\",)`},
	} {
		row := tupleOf("x1-")
		row[0].Data = []byte(tc[0])
		values, _ := at.valuesOf(row)
		at.valuesOf(tupleOf("-2-")) // the next feature must not overwrite them
		if id := at.idOf(row); string(id) != tc[1] || string(values) != "25 23 "+tc[2] {
			t.Errorf("%q: got %s and %s", tc, id, values)
		}
	}
	if id := at.idOf(tupleOf("-1-")); id != nil {
		t.Errorf("a key with NULL is %s", id)
	}
}
