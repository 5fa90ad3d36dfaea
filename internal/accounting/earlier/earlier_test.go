package earlier

import "testing"

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		name   string
		facts  Facts
		want   Life
		proven bool
	}{
		{"first start, or takeover from another relay", Facts{}, None, false},
		{"new tenant in an old stream", Facts{Trimmed: true}, Unknown, false},
		{"restart", Facts{Progress: true, Events: true, Records: true, OwnMarks: true}, Continues, true},
		{"database moved under another name", Facts{OtherName: true, OwnMarks: true}, Renamed, true},
		{"table took the name of another outbox", Facts{OtherName: true, Progress: true, Events: true}, Renamed, true},
		{"source removed, then renamed", Facts{OtherName: true, Released: true}, None, false},
		{"stream restored without its bucket", Facts{Events: true, OwnMarks: true, Trimmed: true}, Published, true},
		{"start after remove", Facts{Events: true, BucketKept: true, OwnMarks: true}, Removed, true},
		{"slot and checkpoint lost", Facts{Events: true, Records: true}, Published, true},
		{"quiet source, or outbox listed again", Facts{Records: true}, Recorded, true},
		{"NATS lost everything", Facts{OwnMarks: true}, Wiped, true},
		{"bucket lost, and all events expired", Facts{OwnMarks: true, Trimmed: true}, Recorded, true},
	} {
		got := Judge(c.facts)
		if got != c.want || got.IsProven() != c.proven {
			t.Errorf("%s: got %s (proven: %t), want %s (%t)", c.name, got, got.IsProven(), c.want, c.proven)
		}
	}
}
