package render

import (
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
)

// History is what happened to the events of an aggregate.
type History struct {
	Aggregate   string             `json:"aggregate"`
	Events      []Event            `json:"events"`
	Searched    []string           `json:"searched"`
	NotSearched []string           `json:"not_searched"`
	Bounded     bool               `json:"bounded"`
	Notes       []string           `json:"notes,omitempty"`
	Unseen      []consumers.Unseen `json:"consumers_unseen,omitempty"`
}

// Event is one event of a History.
type Event struct {
	Table     string           `json:"table"`
	ID        string           `json:"id"`
	MsgID     string           `json:"msg_id"`
	Type      string           `json:"event_type"`
	CreatedAt string           `json:"created_at,omitempty"`
	State     string           `json:"state"`
	Detail    string           `json:"detail"`
	InTable   *bool            `json:"in_table"` // null if that part of the table was not searched
	Stored    []Copy           `json:"stored"`
	Parked    *Row             `json:"parked"`
	Notes     []string         `json:"notes,omitempty"`
	Consumers []consumers.Fate `json:"consumers"`
}

// Traced returns the JSON of a history.
func Traced(h *explain.History) *History {
	out := &History{
		Aggregate: h.Aggregate, Events: []Event{}, Searched: append([]string{}, h.Searched...), NotSearched: append([]string{}, h.NotSearched...),
		Bounded: h.Bounded, Notes: h.Notes, Unseen: h.Unseen,
	}
	for _, e := range h.Events {
		x := Explained(e.Explanation)
		shown := Event{
			Table: x.Table, ID: x.ID, MsgID: x.MsgID, Type: e.Type, CreatedAt: Time(e.CreatedAt), State: x.State, Detail: x.Detail,
			Stored: x.Stored, Parked: x.Parked, Notes: x.Notes, Consumers: append([]consumers.Fate{}, x.Consumers...),
		}
		if !e.RowUnknown {
			shown.InTable = &x.InTable
		}
		out.Events = append(out.Events, shown)
	}
	return out
}
