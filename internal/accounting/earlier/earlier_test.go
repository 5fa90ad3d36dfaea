package earlier

import "testing"

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		name   string
		traces Traces
		want   PriorUse
		proven bool
	}{
		{"first start, or takeover from another relay", Traces{}, None, false},
		{"new tenant in an old stream", Traces{Trimmed: true}, Unknown, false},
		{"restart", Traces{Progress: true, Events: true, Records: true, OwnMarks: true}, Continues, true},
		{"database moved under another name", Traces{OtherName: true, OwnMarks: true}, Renamed, true},
		{"table took the name of another outbox", Traces{OtherName: true, Progress: true, Events: true}, Renamed, true},
		{"source removed, then renamed", Traces{OtherName: true, Released: true}, None, false},
		{"stream restored without its bucket", Traces{Events: true, OwnMarks: true, Trimmed: true}, Published, true},
		{"start after remove", Traces{Events: true, BucketKept: true, OwnMarks: true}, Removed, true},
		{"slot and checkpoint lost", Traces{Events: true, Records: true}, Published, true},
		{"quiet source, or outbox listed again", Traces{Records: true}, Recorded, true},
		{"NATS lost everything", Traces{OwnMarks: true}, Wiped, true},
		{"bucket lost, and all events expired", Traces{OwnMarks: true, Trimmed: true}, Recorded, true},
	} {
		got := Classify(c.traces)
		if got != c.want || got.IsProven() != c.proven {
			t.Errorf("%s: got %s (proven: %t), want %s (%t)", c.name, got, got.IsProven(), c.want, c.proven)
		}
	}
}
