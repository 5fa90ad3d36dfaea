package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// options are the settings of the benchmark.
type options struct {
	size

	rounds, window int
	// sources is the number of idle sources that cost counts, or 0.
	sources int
	// outboxes are the sizes of the sources whose traffic is counted instead. Rivals take part up to the size rivalOutboxes.
	outboxes      []int
	rivalOutboxes int
	// kinds are the source kinds of outboxes, resume and sources.
	kinds []string

	shapes   []shape
	varied   bool          // the shapes differ in size: print one table of all
	cluster  bool          // publish to a cluster at a distance
	sync     bool          // both servers sync each write
	standby  bool          // PostgreSQL has a synchronous standby
	distance time.Duration // by which a round trip to either server takes longer
	nearNATS bool          // the distance applies only to PostgreSQL
	limit    time.Duration // the longest turn of a bridge; 0: until it has drained the backlog
	tidegate string        // path of the program; if empty, it is built
	rivals   []rival
	profile  string // directory for profiles of the bridge; if empty, none are written
	json     bool
	polling  bool // compare a polling bridge with a plain loop too
	latency  bool // measure the time from commit to consumer instead
	changes  bool // measure published tables instead
	copy     bool // measure the copy of a table instead
	cost     bool // count statements and blocks instead
	spill    bool // measure events beside a backfill instead
	resume   bool // measure the start of a stopped bridge instead
	inbox    bool // measure consumers instead
	effect   bool // measure the time from commit to the consumer's effect instead

	only     []string      // names of the contenders that drain a backlog; empty: all
	rates    []int         // commits a second, of latency
	duration time.Duration // of a turn of latency, inbox and effect
	consumer string        // path of bench/consumer; if empty, it is built
	released string        // directory with tidegate and bench-consumer of a release
}

// rival is another bridge to compare with: another build, or the same one with other environment variables.
type rival struct {
	name, program string
	env           []string
	paths         bool // it reads two parts of each event from the JSON of the payload
	oneTenant     bool // with -tenants, it reads the column in which all rows have the same tenant
}

// size describes the rows of a backlog.
type size struct {
	rows, aggregates, payload, tables int
	// tenants share the outbox. With 0, it has no column for them.
	tenants int
}

// shape is one kind of backlog: how its rows were committed, and their size.
type shape struct {
	name     string
	perTx    int
	describe string
	spatial  bool   // the rows refer to geometries, which the bridge looks up
	vertices string // of a spatial row
	inWAL    bool   // each transaction moves its feature, and the bridge takes the geometry from the WAL
	size
}

var shapes = []shape{
	{name: "S", perTx: 1, describe: "one row a transaction"},
	{name: "B", perTx: 100, describe: "100 rows a transaction"},
	{name: "G", perTx: 1, describe: "polygons of 65 vertices, one a transaction", spatial: true, vertices: equalVertices},
	{name: "T", perTx: 1, describe: "polygons with a long tail of sizes, one a transaction", spatial: true, vertices: tailVertices},
	{name: "W", perTx: 1, describe: "polygons with a long tail of sizes, from the WAL", spatial: true, vertices: tailVertices, inWAL: true},
}

// mostBytes limits the payloads of a backlog whose size is varied: it has fewer rows if they are large.
const mostBytes = 256 << 20

// vary returns s once for each value of a setting, given as setting=value,value...
func (s shape) vary(text string) (list []shape, err error) {
	name, values, _ := strings.Cut(text, "=")
	for value := range strings.SplitSeq(values, ",") {
		v := s
		v.name = s.name + " " + name + "=" + value
		setting := map[string]*int{"rows": &v.rows, "aggregates": &v.aggregates, "payload": &v.payload, "tables": &v.tables}[name]
		if setting == nil {
			return nil, fmt.Errorf("vary %q: want setting=value,value with rows, aggregates, payload or tables", text)
		}
		if *setting, err = strconv.Atoi(value); err != nil {
			return nil, fmt.Errorf("vary %s: %w", name, err)
		}
		v.rows = min(v.rows, mostBytes/max(v.payload, 1))
		list = append(list, v)
	}
	return list, nil
}

// bridges returns the bridges in the order of their turns: the one to measure, then its rivals.
func (o *options) bridges() []rival { return append([]rival{{name: nameBridge}}, o.rivals...) }

// bridgesFor returns the bridges that drain a backlog: for events, also one with JSON paths.
func (o *options) bridgesFor(s shape) []rival {
	list := o.bridges()
	if !o.varied && !s.spatial && s.tenants == 0 {
		list = append(list, rival{name: namePaths, program: o.tidegate, paths: true})
	}
	return slices.DeleteFunc(list, func(r rival) bool { return o.omits(r.name) })
}

// omits reports whether -only leaves a contender out.
func (o *options) omits(name string) bool { return len(o.only) > 0 && !slices.Contains(o.only, name) }

// checkOnly returns an error if -only names a contender that cannot take part.
func (o *options) checkOnly() error {
	var names []string
	for i, s := range o.shapes {
		for _, c := range slices.Concat(contenders(s, o), pollers(i, o)) {
			names = append(names, c.name)
		}
	}
	for _, name := range o.only {
		if !slices.Contains(names, name) {
			return fmt.Errorf("only %q: use the names of a run without -only, and include a bridge", name)
		}
	}
	return nil
}

// numbersInto returns the parser of a flag that replaces a list of numbers.
func numbersInto(list *[]int) func(string) error {
	return func(text string) error {
		*list = nil
		for value := range strings.SplitSeq(text, ",") {
			n, err := strconv.Atoi(value)
			if err != nil || n <= 0 {
				return fmt.Errorf("want numbers above 0")
			}
			*list = append(*list, n)
		}
		return nil
	}
}

// The values of source.kind.
const (
	kindSlot = "wal"
	kindPoll = "poll"
)

func (o *options) parseKinds(text string) error {
	o.kinds = strings.Split(text, ",")
	if slices.ContainsFunc(o.kinds, func(kind string) bool { return kind != kindSlot && kind != kindPoll }) {
		return fmt.Errorf("want %s, %s or both", kindSlot, kindPoll)
	}
	return nil
}

// servers returns the number of NATS servers, which is also the number of the stream's replicas.
func (o *options) servers() int {
	if o.cluster {
		return 3
	}
	return 1
}

// describe returns the settings of the servers.
func (o *options) describe() string {
	text := "Neither server syncs."
	if o.sync {
		text = "PostgreSQL runs with fsync, and nats-server with sync_interval: always."
	}
	if o.standby {
		text += " PostgreSQL has a synchronous standby."
	}
	if o.cluster {
		text += fmt.Sprintf(" The stream has 3 replicas. A round trip to a server, or between two, takes %v longer than over loopback.", distance)
	}
	if o.distance > 0 {
		server := "either server"
		if o.nearNATS {
			server = "PostgreSQL"
		}
		text += fmt.Sprintf(" A bridge's round trip to %s takes %v longer.", server, o.distance)
	}
	return text
}

// check returns an error if no backlog of this size can be written.
func (s size) check() error {
	if min(s.rows, s.aggregates, s.tables) <= 0 {
		return fmt.Errorf("rows, aggregates and tables must be above 0")
	}
	if s.payload < leastPayload {
		return fmt.Errorf("a payload has at least %d bytes", leastPayload)
	}
	return nil
}

func parse(args []string, log io.Writer) (*options, error) {
	o := &options{rates: []int{200, 2000}, kinds: []string{kindSlot, kindPoll}}
	flags := flag.NewFlagSet("drain", flag.ContinueOnError)
	flags.SetOutput(log)
	flags.IntVar(&o.rows, "rows", 500_000, "rows in the backlog")
	flags.IntVar(&o.rounds, "rounds", 3, "times that every contender drains it")
	flags.IntVar(&o.aggregates, "aggregates", 10_000, "aggregates that the rows belong to, each with a subject of its own")
	flags.IntVar(&o.payload, "payload", 316, "bytes of a row's JSON payload")
	flags.IntVar(&o.tables, "tables", 1, "outbox tables that the rows are spread over")
	flags.IntVar(&o.tenants, "tenants", 0, "tenants that share the outbox; the same bridge with one tenant takes its turn too")
	var vary []string
	flags.Func("vary", "`setting=value,value...`: one backlog for each value of rows, aggregates, payload or tables, and one table of all; repeatable",
		func(s string) error {
			vary = append(vary, s)
			return nil
		})
	flags.BoolVar(&o.cluster, "cluster", false, "publish with 3 replicas to a cluster of three servers; between all of them a round trip takes 1 ms longer")
	flags.BoolVar(&o.sync, "sync", false, "run PostgreSQL with fsync, and nats-server with sync_interval: always")
	flags.BoolVar(&o.standby, "standby", false, "give PostgreSQL a synchronous standby")
	flags.DurationVar(&o.distance, "distance", 0, "make a bridge's round trips to PostgreSQL and to NATS this much longer")
	flags.BoolVar(&o.nearNATS, "near-nats", false, "apply -distance only to PostgreSQL")
	flags.DurationVar(&o.limit, "limit", 0, "end a bridge's turn after this time, and count what it has published (default: no limit)")
	flags.IntVar(&o.window, "window", 4096, "messages in flight, of the bridge and of the raw publish")
	names := flags.String("shapes", "S,B",
		"S: one row a transaction; B: 100 rows a transaction; G: polygons of 65 vertices; T: polygons with a long tail of sizes; W: T with geometry: wal")
	flags.StringVar(&o.tidegate, "tidegate", "", "the program to measure (default: built from this module)")
	flags.StringVar(&o.profile, "profile", "", "`folder` for CPU and allocation profiles of the bridge, which then runs inside a child of this program")
	flags.BoolVar(&o.polling, "polling", true, "also compare a polling bridge with a plain loop: publish a row, wait, publish the next")
	flags.BoolVar(&o.latency, "latency", false, "measure the time from commit to consumer instead")
	flags.Func("rates", "`n,n...`: commits a second of -latency (default 200,2000)", numbersInto(&o.rates))
	flags.BoolVar(&o.inbox, "inbox", false, "measure instead how fast consumers apply a backlog to a distant database")
	flags.BoolVar(&o.effect, "effect", false, "measure instead the rate and the time from commit to the consumer's effect")
	flags.DurationVar(&o.duration, "duration", 5*time.Second, "the measured time of a turn of -cost, -outboxes, -latency, -inbox and -effect")
	flags.StringVar(&o.consumer, "consumer", "", "the program bench/consumer (default: built from this module)")
	flags.StringVar(&o.released, "released", "", "`folder` with tidegate and bench-consumer of a release, which take turns under the folder's name")
	flags.Func("only", "`name,name...`: the contenders that drain the backlog (default: all)", func(s string) error {
		o.only = strings.Split(s, ",")
		return nil
	})
	flags.BoolVar(&o.changes, "changes", false, "measure published tables instead: their changes, and the cost to a writer")
	flags.BoolVar(&o.copy, "copy", false, "measure instead the copy of a table beside outbox events, and the same rows from the slot")
	flags.BoolVar(&o.cost, "cost", false, "count instead the statements and blocks of bridges beside -rows published rows, and ten times as many")
	flags.BoolVar(&o.spill, "spill", false, "measure instead the longest pause of events while -rows rows are written to a table that is not published")
	flags.BoolVar(&o.resume, "resume", false, fmt.Sprintf("measure instead how soon a bridge that was stopped publishes a backlog (default: %d rows)", resumeRows))
	flags.IntVar(&o.sources, "sources", 0, "with -cost: count the connections, statements and NATS requests of so many idle sources of each kind")
	flags.Func("outboxes", "`n,n...`: count instead the round trips and requests of starts, commands and an idle bridge with so many outboxes",
		numbersInto(&o.outboxes))
	flags.IntVar(&o.rivalOutboxes, "rival-outboxes", 50, "with -outboxes: the most outboxes with which -released and -also take part")
	flags.Func("kinds", "`kind,kind`: the source kinds of -outboxes, -resume and -sources (default wal,poll)", o.parseKinds)
	flags.BoolVar(&o.json, "json", false, "print the result as JSON")
	flags.Func("also", "`name=program[,VARIABLE=value...]`: another bridge that takes its turn; no program: the same one", func(s string) error {
		r, err := parseRival(s)
		o.rivals = append(o.rivals, r)
		return err
	})
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	if flags.NArg() > 0 {
		return nil, fmt.Errorf("unknown argument %q", flags.Arg(0))
	}
	if o.resume && !isGiven(flags, "rows") {
		o.rows = resumeRows
	}
	return o, o.complete(strings.Split(*names, ","), vary)
}

func isGiven(flags *flag.FlagSet, name string) (given bool) {
	flags.Visit(func(f *flag.Flag) { given = given || f.Name == name })
	return given
}

func parseRival(s string) (rival, error) {
	name, rest, ok := strings.Cut(s, "=")
	if !ok || name == "" {
		return rival{}, fmt.Errorf("want name=program[,VARIABLE=value...]")
	}
	parts := strings.Split(rest, ",")
	return rival{name: name, program: parts[0], env: parts[1:]}, nil
}

// complete checks the options, and makes paths absolute because the programs run in another directory.
func (o *options) complete(names, vary []string) (err error) {
	for _, name := range names {
		i := slices.IndexFunc(shapes, func(s shape) bool { return s.name == name })
		if i < 0 {
			return fmt.Errorf("unknown shape %q: S, B, G and T are known", name)
		}
		s := shapes[i]
		s.size = o.size
		if len(vary) == 0 {
			o.shapes = append(o.shapes, s)
		}
		for _, v := range vary {
			list, err := s.vary(v)
			if err != nil {
				return err
			}
			o.shapes = append(o.shapes, list...)
		}
	}
	o.varied = len(vary) > 0
	for _, s := range o.shapes {
		if err := s.check(); err != nil {
			return err
		}
	}
	if min(o.rounds, o.window) <= 0 {
		return fmt.Errorf("rounds and window must be above 0")
	}
	if o.duration < time.Second {
		return fmt.Errorf("duration must be at least 1s")
	}
	if o.tenants > 0 {
		o.rivals = append(o.rivals, rival{name: nameOneTenant, oneTenant: true})
	}
	if o.released != "" {
		o.rivals = append(o.rivals, rival{name: filepath.Base(o.released), program: filepath.Join(o.released, "tidegate")})
	}
	if err := o.checkOnly(); err != nil {
		return err
	}
	paths := []*string{&o.tidegate, &o.profile, &o.consumer, &o.released}
	for i := range o.rivals {
		paths = append(paths, &o.rivals[i].program)
	}
	for _, p := range paths {
		if *p == "" {
			continue
		}
		if *p, err = filepath.Abs(*p); err != nil {
			return err
		}
	}
	if o.profile != "" {
		return os.MkdirAll(o.profile, 0o755)
	}
	return nil
}
