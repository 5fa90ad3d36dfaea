package charset_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/charset"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// TestEveryByteIsConvertedAsPostgreSQLDoes also finds an encoding that has stray bytes and is not listed.
func TestEveryByteIsConvertedAsPostgreSQLDoes(t *testing.T) {
	conn := testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t))
	_, err := conn.Exec(t.Context(), `CREATE FUNCTION converted(b int, encoding name) RETURNS text LANGUAGE plpgsql AS
		'BEGIN RETURN convert_from(set_byte(''x'', 0, b), encoding); EXCEPTION WHEN untranslatable_character THEN RETURN NULL; END'`)
	if err != nil {
		t.Fatal(err)
	}
	rows, _ := conn.Query(t.Context(), `SELECT pg_encoding_to_char(e)::text, b, converted(b, pg_encoding_to_char(e))
		FROM generate_series(1, 34) e, generate_series(1, 255) b WHERE pg_encoding_max_length(e) = 1`)
	var (
		name   string
		b      int
		want   *string
		strays int
	)
	_, err = pgx.ForEachRow(rows, []any{&name, &b, &want}, func() error {
		c, raw := charset.Named(name), []byte{byte(b)}
		if want == nil {
			want, strays = new(fmt.Sprintf("\x00%02X", b)), strays+1
		}
		if c == nil {
			if stray.In([]byte(*want)) {
				t.Errorf("%s cannot convert %#x, and is not listed", name, b)
			}
			return nil
		}
		got := c.Decode(new([]byte), raw)
		if back, err := c.Encode(got); string(got) != *want || !bytes.Equal(back, raw) {
			t.Errorf("%s %#x: %q and back %q, %v; want %q", name, b, got, back, err, *want)
		}
		return nil
	})
	if err != nil || strays == 0 {
		t.Fatalf("%d stray bytes, %v", strays, err)
	}
}

func FuzzTextReturnsUnchanged(f *testing.F) {
	f.Add([]byte("\xc3\x81vila 81"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		c, raw := charset.Named("WIN1253"), bytes.ReplaceAll(raw, []byte{0}, nil)
		text := c.Decode(new([]byte), raw)
		if back, err := c.Encode(text); err != nil || !bytes.Equal(back, raw) || !utf8.Valid(text) || stray.In(stray.Replace(text)) {
			t.Errorf("%q became %q and %q, %v", raw, text, back, err)
		}
	})
}

func TestQueryLeavesTheConnectionInUTF8(t *testing.T) {
	direct := testkit.SharedPostgres(t).EncodedDatabase(t, "WIN1252")
	for name, url := range map[string]string{"direct": direct, "pooled": testkit.PgBouncer(t, direct)} {
		config, err := pgx.ParseConfig(url)
		if err != nil {
			t.Fatal(err)
		}
		config.DefaultQueryExecMode = pgx.QueryExecModeExec
		slot.SetUp(&config.Config, "test")
		conn, err := pgx.ConnectConfig(t.Context(), config)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close(t.Context())
		query := func(sql string, args ...any) (got string, err error) {
			err = charset.Of(conn.PgConn()).Query(t.Context(), conn, sql, args, func(values [][]byte) error {
				got += fmt.Sprintf("%q", values)
				return nil
			})
			return got, err
		}
		for _, begin := range []string{"SELECT", "BEGIN"} {
			if _, err := conn.Exec(t.Context(), begin); err != nil {
				t.Fatal(err)
			}
			got, err := query(`SELECT 'ä€' || E'\x81', length($1), $2::text[]`, "ö\x008D", []string{"ü"})
			if want := `["ä€\x0081" "2" "{ü}"]`; got != want || err != nil {
				t.Errorf("%s: %s, %v; want %s", name, got, err, want)
			}
			if err := conn.QueryRow(t.Context(), "SELECT chr(128)").Scan(&got); got != "€" {
				t.Errorf("%s: the next statement gets %q, %v", name, got, err)
			}
		}
		for sql, want := range map[string]string{`SELECT 'Ł'`: `character "Ł" has no equivalent in encoding "WIN1252"`, `SELECT "größe"`: `column "größe" does not exist`} {
			_, err := query(sql)
			if refusal, ok := errors.AsType[*pgconn.PgError](err); !ok || refusal.Message != want {
				t.Errorf("%s: %v, want %s", name, err, want)
			}
		}
		var got string
		if _, err = conn.Exec(t.Context(), "ROLLBACK"); err == nil {
			err = conn.QueryRow(t.Context(), "SELECT chr(128)").Scan(&got)
		}
		if got != "€" {
			t.Errorf("%s: after an error, the next statement gets %q, %v", name, got, err)
		}
	}
}
