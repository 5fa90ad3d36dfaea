package pgjson_test

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// samples returns input for each type: the extremes, and seeded random values.
func samples() map[string][]string {
	floats := []string{"0", "-0", "NaN", "Infinity", "-Infinity", "0.1", "1e30", "1e-30"}
	times := []string{"infinity", "-infinity", "4713-01-01 BC", "0001-12-31 23:59:59.5 BC", "294276-12-31 01:00", "1880-01-01 12:00 Europe/Amsterdam"}
	documents := []string{"null", `""`, "1e400", "[]", "{\n\"a\": 1, \"a\": [2.50, \"\\u00e4 <\"]}"}
	all := map[string][]string{
		"int2": {"-32768"}, "int4": {"0"}, "int8": {"-9223372036854775808"}, "oid": {"4294967295"}, "bool": {"t", "f"},
		"numeric": {"NaN", "1e2000", "-1e-2000", "1.500"}, "float4": floats, "float8": floats, "money": {"-1234567.89"},
		"date": times, "timestamp": times, "timestamptz": times, "time": {"24:00", "01:02:03.456"}, "timetz": {"12:00+02", "12:00-05:30"},
		"interval": {"0", "-1 year 2 days -03:04:05.6"}, "bytea": {"", `\x005c22ff`}, "json": documents, "jsonb": documents,
		"text": {"", "NULL", "null"}, "char(4)": {"a"}, "varchar": {"12"}, "name": {"a b"}, `"char"`: {"x", ""}, "varbit": {"101"},
		"uuid": {"0b6e9f0a-3c1d-4f53-9a75-2c4f8f0d7e11"}, "inet": {"::1", "10.0.0.1/8"}, "tsvector": {"a:1 'b c'"},
		"point": {"(1,2)"}, "box": {"(1,2),(3,4)"}, "frame": {"(1,2),(3,4)"}, "line": {"{1,2,3}"}, "geography": {"POINT(1 2)"},
		"mood": {"NULL", `so "so"`}, "amount": {"1.5"}, "amounts": {"{}", "{{1,NULL},{3,4}}", "[0:0]={1}"},
		"int4range": {"empty", "[1,)"}, "tstzrange": {"[2020-01-01,infinity]"}, "hstore": {"", "a=>NULL, NULL=>1"},
		"nothing_": {"()"}, "single": {"()", `("")`},
	}
	dice := rand.New(rand.NewPCG(28, 1))
	pieces := append(strings.Split("\"\\,;:{}()[]=> \t\n\x01\x7faä\u2028😀'", ""), "NULL")
	quote := strings.NewReplacer(`"`, `\"`, `\`, `\\`).Replace
	for range 100 {
		var text strings.Builder
		for range dice.IntN(8) {
			text.WriteString(pieces[dice.IntN(len(pieces))])
		}
		at := fmt.Sprintf("%04d-%d-%d 12:34:%09.6f %s", 1+dice.IntN(4000), 1+dice.IntN(12), 1+dice.IntN(28), 59*dice.Float64(), []string{"AD", "BC"}[dice.IntN(2)])
		document, _ := json.Marshal([]string{text.String()})
		for name, value := range map[string]any{
			"text": text.String(), "jsonb": string(document), "hstore": fmt.Sprintf(`"%s"=>"%[1]s", b=>NULL`, quote(text.String())),
			"float8": math.Float64frombits(dice.Uint64()), "float4": math.Float32frombits(dice.Uint32()),
			"numeric": fmt.Sprintf("%de%d", dice.Int64(), dice.IntN(100)-50), "date": at, "timestamp": at, "timestamptz": at,
		} {
			all[name] = append(all[name], fmt.Sprint(value))
		}
	}
	return all
}

func TestValuesAgreeWithToJSONB(t *testing.T) {
	conn := testkit.Connect(t, testkit.SharedPostgres(t).Database(t))
	_, err := conn.Exec(t.Context(), `CREATE EXTENSION hstore; CREATE TYPE mood AS ENUM ('NULL', 'so "so"'); CREATE DOMAIN frame AS box;
		CREATE DOMAIN amount AS numeric; CREATE DOMAIN amounts AS amount[]; CREATE TYPE nothing_ AS (); CREATE TYPE single AS (a text);
		SET DateStyle = German; SET IntervalStyle = iso_8601; SET TimeZone = 'Asia/Tokyo'; SET extra_float_digits = -9; SET bytea_output = escape`)
	must(t, err)
	_, err = conn.Exec(t.Context(), "BEGIN;"+strings.Join(outboxsql.AsReplicated, ";"))
	must(t, err)
	for name, values := range samples() {
		_, err := conn.Exec(t.Context(), fmt.Sprintf(`DROP TYPE IF EXISTS pair; CREATE TYPE pair AS ("a""" %s, gone int, b %[1]s[]);
			ALTER TYPE pair DROP ATTRIBUTE gone`, name))
		must(t, err)
		for _, form := range []string{
			"v", "array_fill(v, '{0}')", "array_fill(v, '{2,1,1,1,1,2}', '{-1,0,1,1,1,5}')",
			"ARRAY[ROW(v, array_append(array_fill(v, '{1}'), NULL))::pair, NULL, ROW(NULL, NULL)::pair]",
		} {
			from := fmt.Sprintf("(SELECT %s AS x, n FROM (SELECT s::%s AS v, n FROM unnest($1::text[]) WITH ORDINALITY u(s, n)) a) b", form, name)
			var differences *string
			must(t, conn.QueryRow(t.Context(), "SELECT min(($2::text[])[n] || ', want ' || to_jsonb(x)::text) FROM "+from+
				" WHERE to_jsonb(x) IS DISTINCT FROM ($2::text[])[n]::jsonb", values, convert(t, conn, from, values)).Scan(&differences))
			if differences != nil {
				t.Errorf("%s as %s: got %s", name, form, *differences)
			}
		}
	}
	got := convert(t, conn, "(SELECT ROW('1 day'::interval, 0.123456789::float8, 'a'::bytea)::text AS x, 1 AS n) b")
	if want := `"(\"1 day\",0.123456789,\"\\\\x61\")"`; got[0] != want {
		t.Errorf("the session's own styles show: got %s, want %s", got, want)
	}
	got = convert(t, conn, "(SELECT ARRAY['POINT(0 0)'::geometry, NULL] AS x, 1 AS n) b")
	if want := `["0101` + strings.Repeat("0", 38) + `",null]`; got[0] != want {
		t.Errorf("geometries: got %s, want %s", got, want)
	}
}

// convert returns the JSON of column x in the order of n, by a Type that was stored and read again.
func convert(t *testing.T, conn *pgx.Conn, from string, args ...any) (out []string) {
	t.Helper()
	var oid uint32
	must(t, conn.QueryRow(t.Context(), "SELECT min(pg_typeof(x)::oid), array_agg(format('%s', x) ORDER BY n) FROM "+from, args...).Scan(&oid, &out))
	types, err := pgjson.ReadTypes(t.Context(), conn, []uint32{oid})
	must(t, err)
	stored, err := json.Marshal(types[0])
	must(t, err)
	var read pgjson.Type
	must(t, json.Unmarshal(stored, &read))
	for i, text := range out {
		if out[i] = string(read.Append(nil, []byte(text))); read.Size([]byte(text)) != len(out[i]) {
			t.Errorf("%s has the size %d", out[i], read.Size([]byte(text)))
		}
	}
	return out
}

var scalars = map[pgjson.Kind]string{
	pgjson.Text: "a \"pier\"\n", pgjson.Number: "-1.5e+30", pgjson.Bool: "t", pgjson.Timestamp: "2026-01-02 03:04:05.678+00", pgjson.JSON: `{"a": 1}`,
}

func TestScalarsDoNotAllocate(t *testing.T) {
	dst := make([]byte, 0, 100)
	for kind, value := range scalars {
		text := []byte(value)
		if n := testing.AllocsPerRun(1000, func() { pgjson.Type{Kind: kind}.Append(dst, text) }); n > 0 {
			t.Errorf("%s: %v allocations", value, n)
		}
	}
}

func TestEveryByteSurvivesAtEveryPlaceOfAString(t *testing.T) {
	for _, around := range []string{"a", " ", "!", "#", "]", "ä"} {
		for at := range 20 {
			for c := range rune(utf8.RuneSelf) {
				want := strings.Repeat(around, at) + string(c) + strings.Repeat(around, 19-at)
				var got string
				if text := pgjson.AppendString(nil, []byte(want)); json.Unmarshal(text, &got) != nil || got != want {
					t.Fatalf("%q is written as %s", want, text)
				}
			}
		}
	}
}

func FuzzAppendWritesJSON(f *testing.F) {
	types := []pgjson.Type{{Kind: pgjson.Hstore}, {Kind: pgjson.Array}}
	for kind, value := range scalars {
		types = append(types, pgjson.Type{Kind: kind})
		f.Add([]byte(value))
	}
	for _, inner := range types {
		array := pgjson.Type{Kind: pgjson.Array, Element: &inner}
		types = append(types, array, pgjson.Type{Kind: pgjson.Composite, Fields: []pgjson.Field{{Name: "a", Type: inner}, {Name: "b", Type: array}}})
	}
	for _, seed := range []string{"", "\"\xff\"", "01", `[0:1]={{1,NULL},{"\"",t}}`, `(,"{""a""}")`, `"a"=>NULL, "b"=>"\\"`, `{"\`, "{{{{{{{{"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		for _, typ := range types {
			if out := typ.Append([]byte("x"), text); out[0] != 'x' || !json.Valid(out[1:]) || !utf8.Valid(out) || typ.Size(text) != len(out[1:]) {
				t.Errorf("%+v writes %q", typ, out)
			}
		}
	})
}

func TestDeepJSONStaysJSON(t *testing.T) {
	nest := func(open string) string {
		return strings.Repeat(open, 10_001) + `"\" \\"` + strings.Repeat("}", 10_001)
	}
	if got := (pgjson.Type{Kind: pgjson.JSON}).Append(nil, []byte(nest("{\"a b\":\n "))); string(got) != nest(`{"a b":`) {
		t.Errorf("got %.60s", got)
	}
}
