package slot

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// catalogEntry is a Catalog as the checkpoint stores it. Transactions that were in progress are left
// out, so Open is only meaningful on a catalog that was just read.
type catalogEntry struct {
	At          time.Time               `json:"at"`
	LSN         string                  `json:"lsn"`
	Publication rowEntry                `json:"publication"`
	Tables      map[string]tableEntry   `json:"tables"`
	Features    map[string]FeatureTable `json:"features,omitempty"`
	Removed     map[string]dropEntry    `json:"removed,omitempty"`
}

type dropEntry struct {
	OID    uint32 `json:"oid"`
	Before uint64 `json:"before"`
}

type rowEntry struct {
	Name string `json:"name,omitempty"`
	OID  uint32 `json:"oid"`
	Xmin string `json:"xmin"`
}

type tableEntry struct {
	OID           uint32     `json:"oid"`
	Persistence   string     `json:"persistence"`
	Children      string     `json:"children,omitempty"`
	Covers        []rowEntry `json:"covers"`
	DroppedBefore uint64     `json:"dropped_before,omitempty"`
}

// MarshalJSON returns what Compare and Equal check, with its time and LSN. Equal catalogs of the
// same moment yield the same bytes.
func (c *Catalog) MarshalJSON() ([]byte, error) {
	e := catalogEntry{
		At: c.At, LSN: c.LSN.String(), Tables: map[string]tableEntry{}, Features: c.Features, Removed: map[string]dropEntry{},
		Publication: rowEntry{c.name, c.publication.oid, c.publication.xmin},
	}
	for name, t := range c.tables {
		covers := make([]rowEntry, 0, len(t.covers))
		for _, cover := range t.covers {
			covers = append(covers, rowEntry{OID: cover.oid, Xmin: cover.xmin})
		}
		slices.SortFunc(covers, func(a, b rowEntry) int { return int(int64(a.OID) - int64(b.OID)) })
		e.Tables[name] = tableEntry{t.oid, t.persistence, t.children, covers, uint64(t.droppedBefore)}
	}
	for name, drop := range c.Removed {
		e.Removed[name] = dropEntry{drop.OID, uint64(drop.Before)}
	}
	return json.Marshal(e)
}

// UnmarshalJSON reads the output of MarshalJSON.
func (c *Catalog) UnmarshalJSON(data []byte) error {
	var e catalogEntry
	if err := json.Unmarshal(data, &e); err != nil {
		return fmt.Errorf("decode catalog from checkpoint: %w", err)
	}
	lsn, err := decoder.ParseLSN(e.LSN)
	if err != nil {
		return fmt.Errorf("decode catalog from checkpoint: %w", err)
	}
	if e.At.IsZero() || e.Publication.Name == "" || e.Publication.OID == 0 {
		return errors.New("decode catalog from checkpoint: time or publication missing")
	}
	*c = Catalog{
		At: e.At, LSN: lsn, Features: e.Features, Removed: Dropped{}, name: e.Publication.Name,
		publication: catalogRow{e.Publication.OID, e.Publication.Xmin}, tables: map[string]*catalogTable{},
	}
	for name, drop := range e.Removed {
		c.Removed[name] = Drop{drop.OID, decoder.LSN(drop.Before)}
	}
	for name, t := range e.Tables {
		table := &catalogTable{oid: t.OID, persistence: t.Persistence, children: t.Children, covers: map[uint32]catalogRow{}, droppedBefore: decoder.LSN(t.DroppedBefore)}
		for _, cover := range t.Covers {
			table.covers[cover.OID] = catalogRow{cover.OID, cover.Xmin}
		}
		c.tables[name] = table
	}
	return nil
}

// Only returns c reduced to these tables, or nil if c has none of them. Tables that are no longer configured are not checked.
func (c *Catalog) Only(tables []string) *Catalog {
	only := *c
	only.tables = map[string]*catalogTable{}
	for _, name := range tables {
		if t := c.tables[name]; t != nil {
			only.tables[name] = t
		}
	}
	if len(only.tables) == 0 {
		return nil
	}
	return &only
}

// Marked returns a copy of c in which each table whose persistence differs from now can never match
// a later catalog. PostgreSQL keeps no trace of a table that was unlogged for a time.
func (c *Catalog) Marked(now *Catalog) *Catalog {
	marked := *c
	marked.tables = maps.Clone(c.tables)
	for name, was := range c.tables {
		if is := now.tables[name]; is != nil && is.persistence != was.persistence {
			table := *was
			table.persistence += ", then " + is.persistence
			marked.tables[name] = &table
		}
	}
	return &marked
}

// Publication returns the name of the publication.
func (c *Catalog) Publication() string { return c.name }
