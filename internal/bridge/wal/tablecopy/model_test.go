package tablecopy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The rules that the model can break.
const (
	waitForWriters = "wait for open transactions"
	readAgain      = "read again if the snapshot misses a streamed commit"
	holdChunk      = "hold the chunk until the stream has caught up"
	applyChanges   = "apply streamed changes to the chunk"
	recallStored   = "skip what is stored"
	finishRange    = "finish the range in doubt first"
	copyKeys       = "copy changed keys"
	postponeFrames = "postpone markers behind parked rows"
	omitEnd        = "send no end after a discard"
	keepInDoubt    = "keep chunks in doubt until they are stored"
)

func TestCopyEqualsTheTableInTheModel(t *testing.T) {
	for seed := range uint64(testkit.Repeats(1500, 5000)) {
		if err := simulate(t.Context(), seed, ""); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func TestTheModelNeedsEveryRule(t *testing.T) {
	for _, rule := range []string{waitForWriters, readAgain, holdChunk, applyChanges, recallStored, finishRange, copyKeys, postponeFrames, omitEnd, keepInDoubt} {
		t.Run(rule, func(t *testing.T) {
			for seed := range uint64(5000) {
				if err := simulate(t.Context(), seed, rule); err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Error("no seed fails without the rule")
		})
	}
}

var errKilled, errFailed = errors.New("killed"), errors.New("a statement has failed")

// row has a small value, which is also its place, and a TOAST value, which is 0 if unknown.
type row struct{ small, toast int }

func (r row) inArea() bool { return r.small%2 == 0 }

type message struct {
	id, key  string
	action   changes.Action
	now, old row
}

type transaction struct {
	messages []message
	visible  bool
}

// model is a table, its WAL, a bridge and a stream around the real copyRows and window. Time passes in each call of the world.
type model struct {
	*rand.Rand
	without string
	full    bool // REPLICA IDENTITY FULL

	first, rows map[string]row
	wal         []transaction
	writes      int // that are still to come

	streamed, confirmed   int // indexes in wal
	window                *window
	saved                 changes.Run
	queued                [][]string
	recalled              map[string]bool
	inFlight, parked      []message
	chunks                [][]string // the ids of the messages of each chunk that may be on its way
	discarded             []message
	incomplete, postponed bool
	stream                []message
}

const firstXID = 1<<32 - 10 // ids wrap around

func simulate(ctx context.Context, seed uint64, without string) error {
	m := &model{Rand: rand.New(rand.NewPCG(seed, 0)), without: without, full: seed%2 == 0, first: map[string]row{}}
	m.window, m.writes = &window{shape: &changes.Shape{Key: []int{0}}}, m.IntN(40)
	for range 10 {
		m.first[m.key()] = row{m.value(), m.value()}
	}
	m.rows, m.saved = maps.Clone(m.first), changes.Run{ID: "full"}
	for range m.IntN(20) {
		m.step()
	}
	for {
		run, err := m.saved, errFailed
		for m.recalled = nil; errors.Is(err, errFailed); {
			err = copyRows(ctx, m, m.window, &run)
		}
		if err != nil || m.pause(ctx) != nil {
			m.inFlight, m.streamed = nil, m.confirmed
			if without == finishRange {
				m.saved.Upto = nil
			}
			continue
		}
		for m.queued == nil && (m.writes > 0 || m.streamed < len(m.wal) || len(m.inFlight)+len(m.parked) > 0) {
			m.step()
		}
		if m.queued == nil {
			return errors.Join(m.check(func(row) bool { return true }), m.check(func(r row) bool { return !m.full || r.inArea() }))
		}
		m.saved, m.queued = changes.Run{ID: m.saved.ID + "+", Keys: m.queued}, nil
	}
}

func (m *model) key() string { return strconv.Itoa(m.IntN(10)) }
func (m *model) value() int  { return 1 + m.IntN(1e6) }

// conflicts reports whether a message must stay behind one of some others.
func conflicts(earlier []message, e message) bool {
	return slices.ContainsFunc(earlier, func(o message) bool { return o.key == e.key || o.key == "" || e.key == "" })
}

func has(all []message, id string) bool {
	return slices.ContainsFunc(all, func(e message) bool { return e.id == id })
}

func (m *model) step() {
	switch n := m.IntN(20); {
	case n < 4 && m.writes > 0:
		m.write()
	case n < 7:
		if i := slices.IndexFunc(m.wal, func(tx transaction) bool { return !tx.visible && m.IntN(2) == 0 }); i >= 0 {
			m.wal[i].visible = true
		}
	case n < 11 && m.streamed < len(m.wal):
		m.receive()
	case n < 18 && len(m.inFlight) > 0:
		m.store(m.IntN(len(m.inFlight)))
	case n == 18 && len(m.inFlight) == 0:
		m.confirmed = m.streamed
	case n == 19 && len(m.parked) > 0:
		if e := m.parked[0]; e.key != "" && m.IntN(4) == 0 {
			m.discarded, m.incomplete = append(m.discarded, e), m.incomplete || m.saved.Sending != ""
		} else {
			m.stream = append(m.stream, e)
		}
		m.parked = m.parked[1:]
	}
}

// write commits a transaction, unless one that is not visible yet has its locks.
func (m *model) write() {
	key, other := m.key(), m.key()
	old, exists := m.rows[key]
	_, taken := m.rows[other]
	all := []message{{key: key, action: changes.Changed, now: row{m.value(), old.toast}, old: old}}
	switch n := m.IntN(40); {
	case n == 0:
		all[0] = message{action: changes.Truncated}
	case !exists:
		all[0].action, all[0].now.toast = changes.Created, m.value()
	case n < 6:
		all[0].action = changes.Removed
	case n < 18 && !taken:
		all[0].action = changes.Removed
		all = append(all, message{key: other, action: changes.Created, now: old, old: old})
	case n < 24:
		all[0].now.toast = m.value()
	}
	for _, tx := range m.wal {
		if !tx.visible && (conflicts(tx.messages, all[0]) || conflicts(tx.messages, all[len(all)-1])) {
			return
		}
	}
	for i := range all {
		all[i].id = fmt.Sprint(len(m.wal), ".", i)
		all[i].applyTo(m.rows)
	}
	m.wal, m.writes = append(m.wal, transaction{messages: all}), m.writes-1
}

func (e message) applyTo(rows map[string]row) {
	switch {
	case e.action == changes.Truncated:
		clear(rows)
	case e.action == changes.Removed:
		delete(rows, e.key)
	case e.now.toast == 0:
		rows[e.key] = row{e.now.small, rows[e.key].toast}
	default:
		rows[e.key] = e.now
	}
}

func tuple(key string, r row) (t decoder.Tuple) {
	for _, v := range []string{key, strconv.Itoa(r.small), strconv.Itoa(r.toast)} {
		t = append(t, decoder.Value{Kind: decoder.ValueText, Data: []byte(v)})
	}
	if r.toast == 0 {
		t[2] = decoder.Value{Kind: decoder.ValueUnchanged}
	}
	return t
}

func (m *model) receive() {
	for _, e := range m.wal[m.streamed].messages {
		if !m.full && e.now.toast == e.old.toast {
			e.now.toast = 0
		}
		if m.without != applyChanges || m.window.chunk == nil {
			show(m.window, uint32(firstXID+uint64(m.streamed)), changeOf(e.action, e.key, e.now))
		}
		if e.action == changes.Created && e.now.toast == 0 && m.without != copyKeys {
			m.queued = append(m.queued, []string{e.key})
		}
		if !has(m.stream, e.id) && !has(m.parked, e.id) && !has(m.discarded, e.id) {
			m.inFlight = append(m.inFlight, e)
		}
	}
	m.streamed++
}

// store stores or parks a message. A frame that meets rows which were parked after awaitUnparked is dropped.
func (m *model) store(i int) {
	e := m.inFlight[i]
	isFrame := e.key == "" && e.action != changes.Truncated
	switch {
	case conflicts(m.inFlight[:i], e):
		return
	case isFrame && len(m.parked) > 0 && m.without != postponeFrames:
		m.postponed = true
	case conflicts(m.parked, e) && !isFrame, e.key != "" && m.IntN(25) == 0:
		m.parked = append(m.parked, e)
	default:
		m.stream = append(m.stream, e)
	}
	m.inFlight = slices.Delete(m.inFlight, i, i+1)
}

// until lets time pass until a condition holds or the bridge is killed.
func (m *model) until(done func() bool) error {
	for m.IntN(3) > 0 || !done() {
		if m.step(); m.IntN(80) == 0 {
			return errKilled
		}
	}
	return nil
}

func (m *model) pause(context.Context) error { return m.until(func() bool { return true }) }

func (m *model) awaitWriters(context.Context) error {
	n := len(m.wal)
	return m.until(func() bool {
		return m.without == waitForWriters || !slices.ContainsFunc(m.wal[:n], func(tx transaction) bool { return !tx.visible })
	})
}

func (m *model) awaitUnparked(context.Context) (bool, error) {
	err := m.until(func() bool { return len(m.parked) == 0 || m.without == postponeFrames })
	return m.incomplete && m.without != omitEnd, err
}

func (m *model) recall(_ context.Context, run *changes.Run) error {
	if m.recalled != nil {
		return nil
	}
	m.recalled = map[string]bool{}
	for _, e := range slices.Concat(m.stream[run.From:], m.parked, m.discarded) {
		m.recalled[e.id] = m.without != recallStored
	}
	return nil
}

func (m *model) read(ctx context.Context, run *changes.Run, upto []string) (*catalog.Chunk, error) {
	if m.IntN(20) == 0 {
		return nil, errFailed
	}
	if m.without == readAgain {
		m.window.reset()
	}
	m.window.open()
	err := m.pause(ctx)
	rows, c, limit := maps.Clone(m.first), &catalog.Chunk{Xmax: firstXID + uint64(len(m.wal))}, 1+m.IntN(4)
	for i, tx := range m.wal {
		if !tx.visible {
			c.Running = append(c.Running, firstXID+uint64(i))
			continue
		}
		for _, e := range tx.messages {
			e.applyTo(rows)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		c.Greatest = []string{key}
		wanted := run.Keys == nil || slices.ContainsFunc(run.Keys, func(k []string) bool { return k[0] == key })
		if wanted && !c.More && (run.After == nil || key > run.After[0]) && (upto == nil || key <= upto[0]) {
			c.Rows = append(c.Rows, tuple(key, rows[key]))
			c.Last, c.More = []string{key}, len(c.Rows) == limit
		}
	}
	return c, errors.Join(err, m.pause(ctx))
}

func (m *model) announce(ctx context.Context, run, oldest *changes.Run) error {
	run.From = uint64(len(m.stream))
	if err := m.pause(ctx); err != nil {
		return err
	}
	if m.saved = *run; oldest != nil && m.without != keepInDoubt {
		m.saved.After, m.saved.From, m.saved.Rows = oldest.After, oldest.From, oldest.Rows
	}
	return m.pause(ctx)
}

func (m *model) areStored(ids []string) bool {
	return !slices.ContainsFunc(ids, func(id string) bool { return has(m.inFlight, id) })
}

func (m *model) unstored() int {
	for len(m.chunks) > 0 && m.areStored(m.chunks[0]) {
		m.chunks = m.chunks[1:]
	}
	return len(m.chunks)
}

func (m *model) awaitStored(context.Context) error {
	return m.until(func() bool { return m.unstored() == 0 })
}

func (m *model) publish(context.Context) (bool, error) {
	end := len(m.wal)
	if err := m.until(func() bool { return m.streamed >= end || m.without == holdChunk }); err != nil {
		return false, err
	}
	held, ok := m.window.take()
	var sent []string
	for _, c := range held {
		e := message{id: m.saved.ID + string(c.Action) + string(c.Key), key: string(c.Key), action: c.Action}
		if c.New != nil {
			e.now.small, _ = strconv.Atoi(string(c.New[1].Data))
			e.now.toast, _ = strconv.Atoi(string(c.New[2].Data))
		}
		if !m.recalled[e.id] {
			m.inFlight, sent = append(m.inFlight, e), append(sent, e.id)
		}
	}
	if len(held) != 1 || !held[0].Action.IsMarker() {
		if ok {
			m.chunks = append(m.chunks, sent)
		}
		return ok, nil
	}
	m.postponed = false
	err := m.until(func() bool { return m.areStored(sent) })
	return ok && !m.postponed, err
}

// check applies the stream as a consumer of some rows does, which begins with stale ones.
func (m *model) check(follows func(row) bool) error {
	got, heard, ended := map[string]row{}, map[string]bool{}, false
	for key := range 10 {
		got[strconv.Itoa(key)] = row{-2, -2}
	}
	lost := func(key string) bool { return conflicts(m.discarded, message{key: key}) }
	for i, e := range m.stream {
		switch was := got[e.key]; {
		case has(m.stream[:i], e.id):
			return fmt.Errorf("%s is stored twice", e.id)
		case e.action == changes.SnapshotBegin:
			clear(heard)
		case e.action == changes.SnapshotEnd:
			ended = true
			for key := range m.first {
				touched := slices.ContainsFunc(m.wal, func(tx transaction) bool { return conflicts(tx.messages, message{key: key}) })
				if !touched && follows(m.first[key]) && !heard[key] {
					return fmt.Errorf("the end removes the living row %s", key)
				}
			}
			maps.DeleteFunc(got, func(key string, _ row) bool { return !heard[key] })
		case e.action == changes.Existing && was.small > 0 && was.small != e.now.small && !lost(e.key):
			return fmt.Errorf("%s has %v, but the stream is at %v", e.id, e.now, was)
		case e.action == changes.Truncated, e.action != changes.Removed && follows(e.now):
			e.applyTo(got)
			heard[e.key] = true
		case (e.action == changes.Removed || e.action == changes.Changed) && follows(e.old):
			delete(got, e.key)
		}
	}
	if !ended && !m.incomplete {
		return errors.New("the copy has no end")
	}
	want := maps.Clone(m.rows)
	maps.DeleteFunc(want, func(key string, r row) bool { return lost(key) || !follows(r) })
	maps.DeleteFunc(got, func(key string, r row) bool { return lost(key) || !ended && r.small < 0 })
	if !maps.Equal(got, want) {
		return fmt.Errorf("the consumer has %v, the table %v", got, want)
	}
	return nil
}
