package detect

import (
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// mostAnswers is the number of values that a question offers for one purpose.
const mostAnswers = 3

// ask adds a question that both source kinds need answered.
func (f *Find) ask(q config.Question) {
	f.forSlot = append(f.forSlot, q)
	f.forPolling = append(f.forPolling, q)
}

// confirm asks a question whose only answer accepts a harm. Its text names the way out, which is no value of the key.
func (f *Find) confirm(key, text string, value any, meaning string) {
	f.ask(config.Question{Key: key, Text: text, Answers: []config.Answer{{Value: value, Meaning: meaning}}})
}

// Answer sets the key of the first open question. It removes that question, which must exist, so call For first. a must be one of its Answers.
func (f *Find) Answer(a config.Answer) {
	key := f.Questions[0].Key
	f.Questions = f.Questions[1:]
	if a.SQL != "" {
		f.Awaits = append(slices.Clip(f.Awaits), a.SQL)
	}

	if m, isMark := a.Value.(mark); isMark {
		f.forget(key)
		f.putMark(m)
		f.Deletes = a.Deletes
		return
	}
	f.Keys[key] = a.Value
	if config.InlineYAML(a.Value) == "{}" { // a filter without conditions
		delete(f.Keys, key)
	}
}

// forget removes a key, and those below it.
func (f *Find) forget(key string) {
	maps.DeleteFunc(f.Keys, func(name string, _ any) bool { return strings.HasPrefix(name+".", key+".") })
}
