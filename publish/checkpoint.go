package publish

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
)

// Checkpoint records how far the rows of one source are stored. It is saved before its LSN is confirmed to PostgreSQL, so the slot
// is never ahead of it.
//
// Five fields are JSON whose types this package cannot import. It stores their bytes as they are. Read them only with history.CatalogOf,
// history.LedgerOf, history.HorizonOf, owner.ServerOf and the pipeline's passedEndsOf.
type Checkpoint struct {
	Source   string
	Identity Identity
	// Position is the outbox position up to which every row is stored or parked.
	Position event.Position
	// CommittedAt is when the transaction at Position was committed. Before the first row, it is when the source was started.
	CommittedAt time.Time
	// CommittedBy is a time on the database's clock by which every transaction up to Position had committed. It may be later than
	// CommittedAt, because commits overtake each other. It is zero if it is not known.
	CommittedBy time.Time
	// Confirmable is the LSN that may be confirmed to PostgreSQL.
	Confirmable decoder.LSN
	// Streams holds each stream's mark. Rows after Position are stored after it.
	Streams map[string]Mark
	// Covered holds, for a stream whose mark is held back, the sequence up to which the rows that were read from tables are finished. A start
	// need not remember their messages, of which a replay may have stored millions.
	Covered map[string]uint64
	// Passed records how far beyond its mark each stream holds no row after Position. It is nil
	// if that is not known.
	Passed json.RawMessage
	// Subjects holds the subjects under which each stream stored the bridge's messages when this was written.
	Subjects map[string][]string
	// Phase is set while a slot is set up, or older rows go before those of the slot: "creating", "initial" or "replay". It is empty once rows come from the slot.
	Phase string
	// IntactAt is set during a replay that follows a loss in NATS, and not that of the slot. It is the slot's confirmed LSN when the
	// loss was accepted. A slot that is beyond it was created or advanced since.
	IntactAt decoder.LSN
	// Dismisses means that the recovery which has set IntactAt leaves out the rows in doubt. A bridge that continues it does so too.
	Dismisses bool
	// Adding names the added outboxes whose older rows are being copied, before any row of the slot. Phase is empty meanwhile.
	Adding []string
	// InitialFrom holds the mark of each stream when the first start, or the copy for Adding, began. Rows of an interrupted copy are stored after it.
	InitialFrom map[string]Mark
	// Fingerprints holds the last fingerprint of each stream.
	Fingerprints map[string]Fingerprint
	// ForeignUpTo holds, for each stream, the stream sequence up to which it may hold events that the database does not have, for
	// example after a failover. It is set when an operator accepts that.
	ForeignUpTo map[string]uint64
	// Overlaps is set from the move to another database until the bridge has caught up there. Meanwhile the slot may send rows that the
	// streams hold up to ForeignUpTo, with the positions of the former database.
	Overlaps bool
	// Lost holds the last stream sequence of each stream that had lost messages, at the time an operator accepted the loss.
	Lost map[string]uint64
	// AcceptedAt is when an operator last accepted such a state, on the database's clock. It is zero if that never happened.
	AcceptedAt time.Time
	Parked     Parked
	// Catalog is the last verified state of tables and publication. It is nil if nothing
	// was verified yet.
	Catalog json.RawMessage
	// Tables is the state of published tables. Unless it is nil, programs that do not know tables
	// refuse the checkpoint, because they would confirm changes that they have not read.
	Tables json.RawMessage
	// Horizon records which transactions are known to be published. It is nil if that is not
	// known.
	Horizon json.RawMessage
	// Server names the running server from which the source is published. It is nil if that is not
	// known.
	Server    json.RawMessage
	WrittenAt time.Time

	// format1 is nil unless the checkpoint was read from an entry of version 1.
	format1 *format1
}

// Parked records what ParkedBucket held, so that the next session notices rows that were removed by hand.
type Parked struct {
	// Rows is the least number of rows that were unresolved.
	Rows int `json:"rows"`
	// Upto is the last stream sequence of the bucket.
	Upto uint64 `json:"upto"`
}

// IsCopying reports whether rows from the slot wait for rows that are read from their tables.
func (cp *Checkpoint) IsCopying() bool { return cp.Phase != "" || len(cp.Adding) > 0 }

// HasIntactSlot reports whether a replay is under way although the slot has missed no row. cp may be nil.
func (cp *Checkpoint) HasIntactSlot() bool {
	return cp != nil && cp.IntactAt != 0 && cp.Confirmable <= cp.IntactAt
}

// SupersededUpTo is [Fingerprint.SupersededUpTo] for a stream. cp may be nil.
func (cp *Checkpoint) SupersededUpTo(stream string) uint64 {
	if cp == nil {
		return 0
	}
	seen := cp.Fingerprints[stream]
	return seen.SupersededUpTo()
}

// Records reports whether the checkpoint records messages in a stream. Such a stream must not be created again. cp may be nil.
func (cp *Checkpoint) Records(stream string) bool { return cp != nil && cp.Newest(stream) > 0 }

// Behind reports whether cp is older than known. A source's checkpoint never moves back by itself. An operator's recovery may move it back,
// so AcceptedAt decides first.
func (cp *Checkpoint) Behind(known *Checkpoint) bool {
	if c := cp.AcceptedAt.Compare(known.AcceptedAt); c != 0 {
		return c < 0
	}
	return cp.Confirmable < known.Confirmable || cp.Position.Compare(known.Position) < 0
}

// Newest returns the highest stream sequence that the checkpoint records for a stream, 0 if there is none. The stream's mark may be
// lower.
func (cp *Checkpoint) Newest(stream string) uint64 {
	return max(cp.Streams[stream].Seq, cp.Fingerprints[stream].Seq)
}

// SameWrite reports whether nobody has written the checkpoint between two reads. Each may have found none.
func SameWrite(a, b *Checkpoint) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.WrittenAt.Equal(b.WrittenAt)
}

// MaxAge returns the max_age that a stream had at its last check. It is 0 if there was no limit, or if none is known. cp may be nil.
func (cp *Checkpoint) MaxAge(stream string) time.Duration {
	if cp == nil {
		return 0
	}
	return cp.Fingerprints[stream].MaxAge
}

// Identity identifies the slot to which a source's outbox positions belong. A database that was restored from a dump has another
// identity. A physical copy, such as a promoted standby, has the same.
type Identity struct {
	SystemID    string `json:"system_id"`
	DatabaseOID uint32 `json:"database_oid"`
	Database    string `json:"database"`
	Slot        string `json:"slot"`
}

// SameDatabase reports whether both slots belong to the same database of the same PostgreSQL cluster.
func (i Identity) SameDatabase(o Identity) bool {
	return i.SystemID == o.SystemID && i.DatabaseOID == o.DatabaseOID
}

// SameSlot reports whether both are the same slot. The database may have been renamed.
func (i Identity) SameSlot(o Identity) bool { return i.SameDatabase(o) && i.Slot == o.Slot }

// String returns the identity as error messages show it.
func (i Identity) String() string {
	return fmt.Sprintf("system %s, database %s (%d), slot %s", i.SystemID, i.Database, i.DatabaseOID, i.Slot)
}

const (
	checkpointVersion = 2
	tablesVersion     = 3 // of a checkpoint with Tables
)

// checkpointEntry is the JSON form of a Checkpoint in NATS. Operators read it too.
type checkpointEntry struct {
	Version      int                    `json:"version"`
	Source       string                 `json:"source"`
	Identity     Identity               `json:"identity"`
	Position     string                 `json:"w,omitempty"`
	CommittedAt  *time.Time             `json:"committed_at,omitempty"`
	CommittedBy  time.Time              `json:"committed_by,omitzero"`
	Confirmable  string                 `json:"confirmable"`
	Streams      map[string]Mark        `json:"streams"`
	Covered      map[string]uint64      `json:"covered,omitempty"`
	Passed       json.RawMessage        `json:"passed,omitempty"`
	Subjects     map[string][]string    `json:"subjects,omitempty"`
	Phase        string                 `json:"phase,omitempty"`
	IntactAt     uint64                 `json:"intact_at,omitempty"`
	Dismisses    bool                   `json:"dismisses,omitempty"`
	Adding       []string               `json:"adding,omitempty"`
	InitialFrom  map[string]Mark        `json:"initial_from,omitempty"`
	Fingerprints map[string]Fingerprint `json:"fingerprints,omitempty"`
	ForeignUpTo  map[string]uint64      `json:"other_history,omitempty"`
	Overlaps     bool                   `json:"overlaps,omitempty"`
	Lost         map[string]uint64      `json:"lost,omitempty"`
	AcceptedAt   time.Time              `json:"accepted_at,omitzero"`
	Parked       Parked                 `json:"parked,omitzero"`
	Catalog      json.RawMessage        `json:"catalog,omitempty"`
	Tables       json.RawMessage        `json:"tables,omitempty"`
	Horizon      json.RawMessage        `json:"horizon,omitempty"`
	Server       json.RawMessage        `json:"server,omitempty"`
	WrittenAt    time.Time              `json:"written_at"`
	// Writer identifies the process that wrote the entry.
	Writer string `json:"writer"`
}

// encode returns the entry for NATS, and leaves cp unchanged. The version is tablesVersion only with Tables, so that programs that do not
// know tables can read all other entries.
func (cp *Checkpoint) encode(writer string) ([]byte, error) {
	e := checkpointEntry{
		Version:      checkpointVersion,
		Source:       cp.Source,
		Identity:     cp.Identity,
		CommittedBy:  cp.CommittedBy,
		Confirmable:  cp.Confirmable.String(),
		Streams:      cp.Streams,
		Covered:      cp.Covered,
		Passed:       cp.Passed,
		Subjects:     cp.Subjects,
		Phase:        cp.Phase,
		IntactAt:     uint64(cp.IntactAt),
		Dismisses:    cp.Dismisses,
		Adding:       cp.Adding,
		InitialFrom:  cp.InitialFrom,
		Fingerprints: cp.Fingerprints,
		ForeignUpTo:  cp.ForeignUpTo,
		Lost:         cp.Lost,
		AcceptedAt:   cp.AcceptedAt,
		Parked:       cp.Parked,
		Catalog:      cp.Catalog,
		Horizon:      cp.Horizon,
		Server:       cp.Server,
		WrittenAt:    cp.WrittenAt,
		Overlaps:     cp.Overlaps,
		Writer:       writer,
	}

	if cp.Tables != nil {
		e.Version, e.Tables = tablesVersion, cp.Tables
	}
	if !cp.Position.IsZero() {
		e.Position = cp.Position.String()
	}
	if !cp.CommittedAt.IsZero() {
		e.CommittedAt = &cp.CommittedAt
	}

	data, err := exactjson.Marshal(e)
	if err != nil {
		return nil, fmt.Errorf("encode checkpoint of source %q: %w", cp.Source, err)
	}
	return data, nil
}

// decodeCheckpoint reads an entry of any supported version. writer identifies the process that wrote it.
func decodeCheckpoint(data []byte) (cp *Checkpoint, writer string, err error) {
	if err := checkVersion(data); err != nil {
		return nil, "", err
	}
	var e checkpointEntry
	if err := exactjson.Unmarshal(data, &e); err != nil {
		return nil, "", fmt.Errorf("decode checkpoint: %w", err)
	}

	cp = &Checkpoint{
		Source:       e.Source,
		Identity:     e.Identity,
		CommittedBy:  e.CommittedBy,
		Streams:      e.Streams,
		Covered:      e.Covered,
		Passed:       e.Passed,
		Subjects:     e.Subjects,
		Phase:        e.Phase,
		IntactAt:     decoder.LSN(e.IntactAt),
		Dismisses:    e.Dismisses,
		Adding:       e.Adding,
		InitialFrom:  e.InitialFrom,
		Fingerprints: e.Fingerprints,
		ForeignUpTo:  e.ForeignUpTo,
		Lost:         e.Lost,
		AcceptedAt:   e.AcceptedAt,
		Parked:       e.Parked,
		Catalog:      e.Catalog,
		Tables:       e.Tables,
		Horizon:      e.Horizon,
		Server:       e.Server,
		WrittenAt:    e.WrittenAt,
		Overlaps:     e.Overlaps,
	}
	if e.Version == 1 {
		if err := cp.decodeFormat1(data); err != nil {
			return nil, "", fmt.Errorf("decode checkpoint of source %q: %w", e.Source, err)
		}
	}

	if e.CommittedAt != nil {
		cp.CommittedAt = *e.CommittedAt
	}
	if cp.Confirmable, err = decoder.ParseLSN(e.Confirmable); err != nil {
		return nil, "", fmt.Errorf("decode checkpoint of source %q: %w", e.Source, err)
	}
	if e.Position == "" {
		return cp, e.Writer, nil
	}
	if cp.Position, err = event.ParsePosition(e.Position); err != nil {
		return nil, "", fmt.Errorf("decode checkpoint of source %q: %w", e.Source, err)
	}
	return cp, e.Writer, nil
}
