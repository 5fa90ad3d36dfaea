package consumers

import (
	"slices"
	"time"
)

// These bound the size of a Digest.
const (
	mostNamed    = 3
	mostProblems = 100
)

// Digest is the short form of a Report. It has no error of a handler, which may quote a payload, so it can be served without a login.
type Digest struct {
	Level Level     `json:"level"`
	At    time.Time `json:"at"`
	Total int       `json:"total"`
	// InTrouble counts the consumers whose level is Warn or Critical.
	InTrouble int `json:"in_trouble"`
	// Worst names the first few of them.
	Worst []Trouble `json:"worst,omitempty"`
	// Problems lists each problem of each of them, with its kind.
	Problems []Trouble `json:"problems,omitempty"`
	// Incomplete is set if some consumers could not be listed or judged.
	Incomplete bool `json:"incomplete,omitempty"`
}

// Trouble is the problem of one consumer.
type Trouble struct {
	Name    string      `json:"name"`
	Stream  string      `json:"stream"`
	Level   Level       `json:"level"`
	Problem string      `json:"problem"`
	Kind    ProblemKind `json:"kind,omitempty"`
}

// Digest returns the short form of the report.
func (r *Report) Digest() *Digest {
	all := slices.Concat(r.Consumers, r.OnlyInNATS)
	d := &Digest{Level: r.Level, At: r.At, Total: len(all), Incomplete: len(r.Unseen) > 0}
	for _, c := range all {
		switch c.Level {
		case Warn, Critical:
			d.InTrouble++
			if len(d.Worst) < mostNamed {
				d.Worst = append(d.Worst, Trouble{Name: c.Name, Stream: c.Stream, Level: c.Level, Problem: c.Problem})
			}
			for _, p := range c.problems(r.At) {
				d.Problems = append(d.Problems, Trouble{Name: c.Name, Stream: c.Stream, Level: p.Level, Problem: p.Text, Kind: p.Kind})
			}
		case Unknown:
			d.Incomplete = true
		case OK:
		}
	}
	d.Problems = d.Problems[:min(len(d.Problems), mostProblems)]
	return d
}
