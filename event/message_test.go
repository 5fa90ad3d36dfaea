package event

import (
	"slices"
	"testing"
)

func TestSetIDReplacesEveryCopyOfTheID(t *testing.T) {
	const id = `a "ä" 1%`
	m := Message{ID: "old", Headers: []Header{{HeaderMsgID, "old"}, {HeaderID, "old"}, {HeaderCloudEventsID, "old"}}}
	m.SetID(id)
	want := []Header{{HeaderMsgID, id}, {HeaderID, "old"}, {HeaderCloudEventsID, "a%20%22%C3%A4%22%201%25"}}
	if m.ID != id || !slices.Equal(m.Headers, want) {
		t.Errorf("got %+v", m)
	}
}
