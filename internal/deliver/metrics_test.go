package deliver

import "testing"

func TestEveryReplyHasAClass(t *testing.T) {
	for _, c := range []struct {
		reply reply
		want  string
	}{
		{reply{kind: accepted, status: 204}, "2xx"},
		{reply{kind: broken, status: 504, late: true}, "5xx"},
		{reply{kind: broken, late: true}, "timeout"},
		{reply{kind: broken}, "broken"},
		{reply{kind: rejected, status: 999}, "broken"},
		{reply{kind: unsent}, "unsent"},
	} {
		if got := answerClass(c.reply); got != c.want {
			t.Errorf("%+v has the class %s, want %s", c.reply, got, c.want)
		}
	}
}
