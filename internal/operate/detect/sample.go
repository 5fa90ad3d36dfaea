package detect

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
)

// Bounds of a sample.
const (
	documentRows = 200     // rows that are read for bodies and headers; also the most values of a sampler, and groups of a tally
	labelRows    = 100_000 // rows that are read for a status or a filter
	maxValue     = 1 << 16 // bytes; larger values are left out
)

// sampler returns the distinct values of a column in at most the given number of rows, the most frequent first, without NULL.
// These are any rows, not the newest. It returns at most documentRows values, and none above maxValue. Those of a bytea are its raw bytes.
type sampler func(c *column, rows int) []string

// sampler returns a sampler of the table. Each call runs a query with ctx and conn. A failure sets r.readErr, and all later calls return no
// values.
func (r *relation) sampler(ctx context.Context, conn *pgx.Conn) sampler {
	return func(c *column, limit int) (values []string) {
		if r.readErr != nil {
			return nil
		}
		value := outboxsql.Column(c.Name)
		if c.Type != "bytea" {
			value += `::text COLLATE "C"`
		}
		sql := fmt.Sprintf(`SELECT v FROM (SELECT %s AS v FROM %s AS t LIMIT %d) s WHERE octet_length(v) <= %d GROUP BY v ORDER BY count(*) DESC, v LIMIT %d`,
			value, outboxsql.Quote(r.Name), limit, maxValue, documentRows)
		r.readErr = readRows(ctx, conn, sql, func(row decoder.Tuple) {
			v := stray.Replace(row[0].Data)
			if c.Type == "bytea" {
				v, _ = hex.AppendDecode(nil, v[len(`\x`):]) // as PostgreSQL has written it
			}
			values = append(values, string(v))
		})
		return values
	}
}

// every reports whether all values fit. It is true without values.
func every(values []string, is func(string) bool) bool {
	return !slices.ContainsFunc(values, func(v string) bool { return !is(v) })
}

// most reports whether at most a quarter of the values are exceptions, so that a few bad rows do not decide. It is true without values.
func most(values []string, is func(string) bool) bool {
	return 4*len(slices.DeleteFunc(slices.Clone(values), is)) <= len(values)
}

func isJSON(text string) bool { return event.IsJSON([]byte(text)) }

// commonMembers returns the sorted names of the strings and numbers that all JSON objects among the documents contain.
// A JSON null counts as an object without members.
func commonMembers(documents []string) (names []string) {
	count, objects := map[string]int{}, 0
	for _, text := range documents {
		var members map[string]any
		if json.Unmarshal([]byte(text), &members) != nil {
			continue
		}
		objects++
		for name, value := range members {
			switch value.(type) {
			case string, float64:
				count[name]++
			}
		}
	}
	for name, n := range count {
		if n == objects {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// privateFormat returns the name of the language's own serialization format that a body has, or "".
func privateFormat(body string) string {
	beginsPickle := len(body) > 2 && body[0] == 0x80 && body[1] <= 5 // the opcode PROTO, and a version
	switch {
	case beginsPickle && strings.HasSuffix(body, "."):
		return "pickled Python objects"
	case strings.HasPrefix(body, "\xac\xed\x00\x05"), strings.HasPrefix(body, "rO0AB"):
		return "serialized Java objects"
	case strings.HasPrefix(body, "O:") && strings.HasSuffix(body, "}"):
		return "serialized PHP objects"
	case strings.HasPrefix(body, "\x04\x08"):
		return "marshaled Ruby objects"
	case strings.HasPrefix(body, "\x83t"), strings.HasPrefix(body, "\x83h"):
		return "Erlang terms"
	}
	return ""
}
