package pipeline

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twpayne/go-geom"
	"github.com/twpayne/go-geom/encoding/ewkb"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// BenchmarkRow sends recorded pgoutput through the decoder, the receiver, the transformer, the loop, the publisher and the NATS client, into
// a socket that only acknowledges. One operation is one row. There are no checkpoints, and every look-up finds the same polygon.
func BenchmarkRow(b *testing.B) {
	for _, c := range []struct{ name, table, outbox string }{
		{"event", "outbox", "kind: event"},
		{"feature", "feature_outbox", "kind: feature, feature: {table: public.features}"},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := benchSession(b, "outboxes: [{table: public."+c.table+", "+c.outbox+"}]")
			recorded, err := os.ReadFile("testdata/" + c.table + ".hex")
			if err != nil {
				b.Fatal(err)
			}
			replay := &recording{messages: testkit.SessionMessages(b, string(recorded)), rows: b.N, wake: make(chan struct{}, 1)}
			s.replication = replay
			s.budget.Freed, s.in.Taken, s.routed.Taken = replay.Wake, replay.Wake, replay.Wake
			s.openGate()
			b.ReportAllocs()
			b.ResetTimer()
			cpu := cpuTime(b)
			if err := runUntilStored(b.Context(), s, b.N); err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(float64(cpuTime(b)-cpu)/float64(b.N), "cpu-ns/op")
		})
	}
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func benchSession(b *testing.B, outboxes string) *Session {
	text := "source: {name: app}\npostgres: {url: 'postgres://127.0.0.1:1/app'}\nnats: {url: 'nats://" + acknowledger(b) + "'}\n" + outboxes
	cfg, _, err := config.Load(config.Options{File: "benchmark", Text: text, Environ: []string{}})
	if err != nil {
		b.Fatal(err)
	}
	src, err := source.New(cfg, discard)
	if err != nil {
		b.Fatal(err)
	}
	r := instance.NewResources(src)
	if r.Conn, err = publish.Connect(b.Context(), publish.Config{URL: cfg.NATS.URL}, discard, publish.Hooks{}); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(r.Conn.Close)
	src.Outboxes[0].Stream = &publish.Stream{Name: "OUTBOX", Subjects: []string{src.Outboxes[0].Route.Subjects()}, Replicas: 1}
	s := NewSession(r, Options{Parker: func(*Session) Parker { return noParker{} }, Postgres: Postgres{Drift: noDrift{}}})
	s.saving, s.receiver.storedBefore = true, time.Now().AddDate(100, 0, 0)
	s.receiver.timeline = func(decoder.LSN) uint32 { return 1 }
	s.transformer.Builder.LookUp = findPolygon(b)
	if err := s.openPublisher(); err != nil {
		b.Fatal(err)
	}
	return s
}

// runUntilStored runs the goroutines of a session. It tells the publisher of checkpoints that were never written.
func runUntilStored(ctx context.Context, s *Session, rows int) error {
	ctx, end := context.WithCancelCause(ctx)
	errStored := errors.New("all rows are stored")
	var parts sync.WaitGroup
	parts.Go(func() { end(s.replication.Run(ctx, s.receiver)) })
	parts.Go(func() { end(s.transformer.run(ctx)) })
	parts.Go(func() {
		for ticks := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-ticks {
			s.Post(ctx, func(now time.Time) error {
				if s.Publisher.Stats().Stored == uint64(rows) {
					return errStored
				}
				s.Publisher.Covered(s.Publisher.Progress().FinishedRows, now)
				return nil
			})
		}
	})
	end(s.publishLoop(ctx))
	parts.Wait()
	if err := context.Cause(ctx); !errors.Is(err, errStored) {
		return err
	}
	return nil
}

// recording repeats a recorded transaction, with 100 rows and 10,000 aggregates. Its messages are Begin, Relation, Insert and Commit.
type recording struct {
	Replication
	messages [][]byte
	rows     int
	wake     chan struct{}
}

func (r *recording) Run(ctx context.Context, h slot.Handler) error {
	begin, relation, insert, commit := r.messages[0], r.messages[1], r.messages[2], r.messages[3]
	id, aggregate := insert[bytes.Index(insert, []byte("88888888")):], insert[bytes.Index(insert, []byte("177777777")):]
	dec := decoder.New()
	var m decoder.Message
	var err error
	handle := func(data []byte) {
		for err == nil && h.Full() {
			h.Flush()
			select {
			case <-r.wake:
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		if err == nil {
			if err = dec.Decode(data, &m); err == nil {
				err = h.Handle(&m, 0)
			}
		}
	}
	handle(relation)
	for n := 0; n < r.rows && err == nil; h.Flush() {
		lsn := uint64(n+1) << 8
		binary.BigEndian.PutUint64(begin[1:], lsn)
		binary.BigEndian.PutUint64(commit[2:], lsn)
		binary.BigEndian.PutUint64(commit[10:], lsn+1)
		handle(begin)
		for end := min(n+100, r.rows); n < end; n++ {
			strconv.AppendInt(id[:0], int64(10_000_000+n%90_000_000), 10)
			strconv.AppendInt(aggregate[:0], int64(100_000_000+n%10_000), 10)
			handle(insert)
		}
		handle(commit)
	}
	if err == nil {
		<-ctx.Done()
	}
	return err
}

func (r *recording) Wake() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (*recording) Confirm(decoder.LSN)     {}
func (*recording) Progress() slot.Progress { return slot.Progress{} }

type noParker struct{ Parker }

func (noParker) IsParked(*inflight.Row) bool { return false }
func (noParker) MustWait(*inflight.Row) bool { return false }
func (noParker) Step(time.Time)              {}
func (noParker) Show()                       {}

type noDrift struct{ Drift }

func (noDrift) SafeLSN() decoder.LSN { return math.MaxUint64 }

// findPolygon answers every look-up with a polygon of 65 vertices.
func findPolygon(b *testing.B) func(context.Context, []*lookup.Row) (int, error) {
	var ring []float64
	for i := range 65 {
		sin, cos := math.Sincos(2 * math.Pi * float64(i%64) / 64)
		ring = append(ring, 7+cos/2000, 51+sin/2000)
	}
	polygon, err := ewkb.Marshal(geom.NewPolygonFlat(geom.XY, ring, []int{len(ring)}).SetSRID(4326), binary.LittleEndian)
	if err != nil {
		b.Fatal(err)
	}
	return func(_ context.Context, batch []*lookup.Row) (int, error) {
		for _, r := range batch {
			r.Feature.Reset()
			if err := geometry.Encode(r.Feature, polygon, geometry.Options{}); err != nil {
				return 0, err
			}
		}
		return len(batch), nil
	}
}

// acknowledger returns the address of a socket that speaks enough of the NATS protocol to acknowledge the messages of one client.
func acknowledger(b *testing.B) string {
	l, err := new(net.ListenConfig).Listen(b.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	go func() {
		defer l.Close()
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			acknowledge(bufio.NewReaderSize(conn, 64<<10), conn)
		}
	}()
	return l.Addr().String()
}

// acknowledge answers until the connection ends. Like a server, it writes when it has handled all that it has read.
func acknowledge(in *bufio.Reader, conn net.Conn) {
	out, sid, ack := []byte(`INFO {"headers": true, "max_payload": 1048576, "proto": 1}`+"\r\n"), "", []byte{}
	for seq := int64(1); ; {
		if in.Buffered() == 0 || len(out) > 16<<10 {
			if _, err := conn.Write(out); err != nil {
				return
			}
			out = out[:0]
		}
		line, err := in.ReadSlice('\n')
		if err != nil {
			return
		}
		line = bytes.TrimSpace(line)
		last := line[bytes.LastIndexByte(line, ' ')+1:]
		switch verb, rest, _ := bytes.Cut(line, []byte(" ")); string(verb) {
		case "PING":
			out = append(out, "PONG\r\n"...)
		case "SUB":
			sid = string(last)
		case "HPUB":
			_, rest, _ = bytes.Cut(rest, []byte(" "))
			reply, _, _ := bytes.Cut(rest, []byte(" "))
			ack, seq = append(strconv.AppendInt(append(ack[:0], `{"stream":"OUTBOX","seq":`...), seq, 10), '}'), seq+1
			out = append(append(append(append(append(out, "MSG "...), reply...), ' '), sid...), ' ')
			out = append(append(append(strconv.AppendInt(out, int64(len(ack)), 10), "\r\n"...), ack...), "\r\n"...)
			size, _ := strconv.Atoi(string(last))
			if _, err := in.Discard(size + 2); err != nil {
				return
			}
		}
	}
}
