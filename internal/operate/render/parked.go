// Package render defines the JSON in which commands and the console show parked rows and explanations.
package render

import (
	"encoding/base64"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// Row is a parked row without its values.
type Row struct {
	ID            uint64        `json:"id"`
	Name          string        `json:"name"` // in the bucket and in the log
	State         parking.State `json:"state"`
	Table         string        `json:"table"`
	RowID         string        `json:"row_id"`
	AggregateType string        `json:"aggregate_type"`
	AggregateID   string        `json:"aggregate_id"`
	EventType     string        `json:"event_type"`
	Reason        string        `json:"reason"`
	ParkedAt      string        `json:"parked_at"`
	CommittedAt   string        `json:"committed_at"` // "" if unknown
}

// Rows returns the JSON of parked rows, never null.
func Rows(rows []*parking.Row) []Row {
	all := make([]Row, len(rows))
	for i, r := range rows {
		all[i] = rowOf(r)
	}
	return all
}

func rowOf(r *parking.Row) Row {
	return Row{
		ID: r.Queue, Name: r.Name, State: r.State, Table: r.Table, RowID: r.ID, AggregateType: r.AggregateType, AggregateID: r.AggregateID,
		EventType: r.EventType, Reason: r.Reason, ParkedAt: Time(r.ParkedAt), CommittedAt: Time(r.Content.CommittedAt),
	}
}

// RowContent is a parked row with its values.
type RowContent struct {
	Row
	WaitsBehind uint64   `json:"waits_behind"` // number of a parked row; 0 if there is none
	Columns     []Column `json:"columns"`
}

// Column is a column of a parked row.
type Column struct {
	Name   string  `json:"name"`
	Type   string  `json:"type"`
	Value  *string `json:"value"`            // null for NULL and for values that are not UTF-8
	Base64 string  `json:"base64,omitempty"` // set if the value is not UTF-8
}

// Content returns the JSON of a parked row with its values. first is the number of the parked row that it waits behind, or 0.
func Content(r *parking.Row, first uint64) *RowContent {
	columns := []Column{}
	for i, column := range r.Content.Columns {
		j := Column{Name: column.Name, Type: TypeName(column.TypeOID)}
		if v := r.Content.Values[i]; v.Kind != decoder.ValueNull {
			j.Value, j.Base64 = textOrBase64(v.Data)
		}
		columns = append(columns, j)
	}
	return &RowContent{rowOf(r), first, columns}
}

// TypeName returns the name of a built-in type of PostgreSQL.
func TypeName(oid uint32) string {
	if t, known := pgtype.NewMap().TypeForOID(oid); known {
		return t.Name
	}
	return fmt.Sprintf("type %d", oid)
}

// textOrBase64 returns data for JSON: as text, or in base64 if it is not UTF-8.
func textOrBase64(data []byte) (text *string, encoded string) {
	if !utf8.Valid(data) {
		return nil, base64.StdEncoding.EncodeToString(data)
	}
	s := string(data)
	return &s, ""
}

// Time returns a time in UTC, "" if it is zero.
func Time(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}
