// Package maps_test edits random layers in every way in which a feature can be written. Consumers that follow the manual must end with what
// PostGIS says is in their areas, and learn of every tile that has changed.
package maps_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/uber/h3-go/v4"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	features   = 20
	zoom       = 14
	resolution = 8
	patience   = time.Minute
)

type world struct {
	testing.TB
	random  *rand.Rand
	url     string
	conn    *pgx.Conn
	program *testkit.Program
	polls   bool
	layers  []*layer
	stream  jetstream.Stream
	read    uint64 // stream sequence
	// areas holds a consumer for each layer and cell.
	areas map[string]map[string]*consumer
}

// TestConsumersEndWithTheirAreas takes its seed from SEED. PROGRAM names another tidegate.
func TestConsumersEndWithTheirAreas(t *testing.T) {
	seed, _ := strconv.ParseUint(cmp.Or(os.Getenv("SEED"), "1"), 10, 64)
	for i, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			w := &world{TB: t, random: rand.New(rand.NewPCG(seed, uint64(i))), program: testkit.Binary(t), polls: kind == "poll", areas: map[string]map[string]*consumer{}}
			if path := os.Getenv("PROGRAM"); path != "" {
				w.program = testkit.ProgramAt(t, path)
			}
			w.start(kind)
			w.round()
			if testkit.IsLong() {
				w.round()
				w.round()
			}
		})
	}
}

func (w *world) tidegate(config string, args ...string) string {
	code, out := w.program.Run(w, patience, testkit.Call{Args: args, Config: config})
	if code != 0 {
		w.Fatalf("%v ends with %d: %s", args, code, out)
	}
	return out
}

// start creates a layer for each writer and SRID, and starts the bridge.
func (w *world) start(kind string) {
	nats := testkit.NATS(w)
	w.url = testkit.Postgres(w).Database(w)
	w.conn = testkit.Connect(w, w.url)
	w.tidegate("", "migrate", "up", "--url", w.url)
	writers, items := []string{triggers, library, mixed, fromWAL, table}, map[bool][]string{}
	if w.polls {
		writers = writers[:3]
	}
	for _, writer := range writers {
		for _, srid := range []int{4326, []int{metres, 3857}[w.random.IntN(2)], 0} {
			l := &layer{world: w, name: fmt.Sprint("layer", len(w.layers)), writer: writer, srid: srid, centroid: w.random.IntN(2) == 0, exists: map[int]bool{}, far: map[int]bool{}}
			l.create()
			w.layers, items[writer == table] = append(w.layers, l), append(items[writer == table], l.config())
			w.areas[l.name] = map[string]*consumer{}
		}
	}
	config := fmt.Sprintf("source: {name: maps, kind: %s}\npostgres: {url: %q}\nnats: {url: %q}\noutboxes: [%s]\ntables: [%s]\n",
		kind, w.url, nats.URL(), strings.Join(items[false], ", "), strings.Join(items[true], ", "))
	bridge := w.program.Start(w, testkit.Call{Args: []string{"run"}, Config: config})
	bridge.WaitReady(w, patience)
	testkit.Eventually(w, patience, func() bool {
		_, status := bridge.Get(w, "/status")
		return strings.Count(status, `"streaming"`) >= len(items[true])
	}, "the tables are published")
	var err error
	if w.stream, err = nats.JetStream(w).Stream(w.Context(), "OUTBOX"); err != nil {
		w.Fatal(err)
	}
}

func (w *world) round() {
	before, truncated := map[*layer][]string{}, map[*layer]bool{}
	for _, l := range w.layers {
		before[l] = l.drawn()
		truncated[l] = l.edit()
	}
	w.awaitPublished()
	listed := w.consume()
	for _, l := range w.layers {
		l.checkAreas()
		if l.writer != table || !truncated[l] { // after the marker truncated, a consumer renders everything again
			l.checkTiles(before[l], listed[l.name])
		}
	}
}

func (w *world) awaitPublished() {
	done := fmt.Sprintf("SELECT confirmed_flush_lsn >= '%s' FROM pg_replication_slots", testkit.Value[string](w, w.url, "SELECT pg_current_wal_insert_lsn()::text"))
	if w.polls {
		done = "SELECT true"
		for _, l := range w.layers {
			done += " AND NOT EXISTS (SELECT FROM " + l.name + "_outbox WHERE published_at IS NULL)"
		}
	}
	testkit.Eventually(w, patience, func() bool { return testkit.Value[bool](w, w.url, done) }, "everything is published")
}

type message struct {
	Action  string
	ID      string `json:"feature_id"`
	Version int    `json:"event_version"`
	Status  string `json:"geometry_status"`
	Tiles   [][3]int
}

// consumer keeps the features of one cell, by docs/maps.md.
type consumer struct {
	has      map[string]bool
	versions map[string]int
}

func (c *consumer) apply(m *message, late string) {
	if (late == "repair" || late == "replay") && m.Version < c.versions[m.ID] {
		return
	}
	c.versions[m.ID] = m.Version
	if c.has[m.ID] = true; m.Action == "left" || m.Action == "removed" || m.Status == "missing" {
		delete(c.has, m.ID)
	}
}

// consume gives the new messages to the consumers, and returns the tiles that they list for each layer.
func (w *world) consume() map[string]map[[3]int]bool {
	info, err := w.stream.Info(w.Context())
	if err != nil {
		w.Fatal(err)
	}
	listed := map[string]map[[3]int]bool{}
	for ; w.read < info.State.LastSeq; w.read++ {
		stored, err := w.stream.GetMsg(w.Context(), w.read+1)
		var m message
		if err != nil || json.Unmarshal(stored.Data, &m) != nil {
			w.Fatalf("message %d: %v", w.read+1, err)
		}
		tokens := strings.SplitN(stored.Subject, ".", 4) // geo, layer, action, cell
		areas, cell := w.areas[tokens[1]], tokens[3]
		if m.Action == "truncated" {
			clear(areas)
		}
		if strings.HasPrefix(cell, "$all") {
			continue
		}
		if areas[cell] == nil {
			areas[cell] = &consumer{map[string]bool{}, map[string]int{}}
		}
		areas[cell].apply(&m, stored.Header.Get("Tidegate-Late"))
		if listed[tokens[1]] == nil {
			listed[tokens[1]] = map[[3]int]bool{}
		}
		for _, tile := range m.Tiles {
			listed[tokens[1]][tile] = true
		}
	}
	return listed
}

// checkAreas requires that each feature is in the consumer of its cell, and in no other.
func (l *layer) checkAreas() {
	have := map[string][]string{}
	for cell, c := range l.areas[l.name] {
		for id := range c.has {
			have[id] = append(have[id], cell)
		}
	}
	point := map[bool]string{false: "ST_PointOnSurface", true: "ST_Centroid"}[l.centroid]
	rows, _ := l.conn.Query(l.Context(), "SELECT id, ST_X(p), ST_Y(p) FROM "+l.degrees()+", "+point+"(ST_CollectionExtract(g, ST_Dimension(g) + 1)) AS p")
	var id int
	var at h3.LatLng
	_, err := pgx.ForEachRow(rows, []any{&id, &at.Lng, &at.Lat}, func() error {
		cells, want := have[strconv.Itoa(id)], string(geometry.AppendCellTokens(nil, uint64(mustH3(h3.LatLngToCell(at, resolution))), resolution))
		if delete(have, strconv.Itoa(id)); len(cells) != 1 || cells[0] != want && !l.far[id] {
			l.Errorf("%s: feature %d is in the cells %v, want %s", l, id, cells, want)
		}
		return nil
	})
	if err != nil {
		l.Fatal(err)
	}
	if len(have) > 0 {
		l.Errorf("%s: consumers keep the deleted features %v", l, slices.Sorted(maps.Keys(have)))
	}
}

// drawn returns what each tile shows of each feature: "column row feature geometry".
func (l *layer) drawn() []string {
	return testkit.Column[string](l, l.url, strings.NewReplacer("{features}", l.degrees(), "{z}", strconv.Itoa(zoom)).Replace(`
		SELECT concat_ws(' ', x, y, id, md5(ST_AsBinary(shown))) FROM {features}, ST_Transform(g, 3857) AS m, (SELECT 40075016.6856 / 2 ^ {z} AS side, 2 ^ {z} / 2 AS half) AS c,
			generate_series(floor(ST_XMin(m) / side + half)::int - 1, CASE WHEN ST_XMax(g) < 90 THEN floor(ST_XMax(m) / side + half)::int + 1 END) AS x,
			generate_series(floor(half - ST_YMax(m) / side)::int - 1, floor(half - ST_YMin(m) / side)::int + 1) AS y,
			ST_AsMVTGeom(m, ST_TileEnvelope({z}, x, y)) AS shown
		WHERE shown IS NOT NULL`))
}

func (l *layer) checkTiles(before []string, listed map[[3]int]bool) {
	after, stale := l.drawn(), map[[3]int]bool{}
	for _, drawn := range slices.Concat(before, after) {
		tile := [3]int{zoom}
		if _, err := fmt.Sscan(drawn, &tile[1], &tile[2]); err != nil {
			l.Fatal(err)
		}
		if slices.Contains(before, drawn) != slices.Contains(after, drawn) && !listed[tile] {
			stale[tile] = true
		}
	}
	if len(stale) > 0 || len(after) == 0 {
		l.Errorf("%s: %d changed tiles are not listed, and %d are drawn: %v", l, len(stale), len(after), stale)
	}
}

func mustH3[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
