package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

// report is the result of the benchmark.
type report struct {
	Time       string        `json:"time"`
	CPUs       int           `json:"cpus"`
	Go         string        `json:"go"`
	Postgres   string        `json:"postgres"`
	NATS       string        `json:"nats_server"`
	Rows       int           `json:"rows"`
	Payload    int           `json:"payload_bytes"`
	Aggregates int           `json:"aggregates"`
	Tables     int           `json:"tables"`
	Servers    int           `json:"nats_servers"`
	Settings   string        `json:"settings"`
	Window     int           `json:"window"`
	Rounds     int           `json:"rounds"`
	Shapes     []shapeReport `json:"shapes"`
	varied     bool
}

// shapeReport is the result for one shape of the backlog.
type shapeReport struct {
	Shape      string   `json:"shape"`
	Describe   string   `json:"describe"`
	Payload    int      `json:"payload_bytes"`
	Contenders []result `json:"contenders"`
	Ratios     []ratio  `json:"ratios"`
}

// result holds the figures of one contender, in the order of the rounds.
type result struct {
	Name   string    `json:"name"`
	Rounds []figures `json:"rounds"`
}

// ratio compares the speed of two contenders round by round, because passes of the same round are close together in time.
type ratio struct {
	Of     string  `json:"of"`
	To     string  `json:"to"`
	Min    float64 `json:"min"`
	Median float64 `json:"median"`
	Max    float64 `json:"max"`
}

// add adds the results of one shape. The first of them are bridges: each is compared with all that is no bridge, and with the first.
func (r *report) add(s shape, results []result, n int) {
	if len(results) == 0 {
		return
	}
	sr := shapeReport{Shape: s.name, Describe: s.describe, Payload: s.payload, Contenders: results}
	bridges, references := results[:n], results[n:]
	for _, b := range bridges {
		for _, ref := range references {
			sr.Ratios = append(sr.Ratios, compare(b, ref))
		}
	}
	for _, b := range bridges[1:] {
		sr.Ratios = append(sr.Ratios, compare(b, bridges[0]))
	}
	r.Shapes = append(r.Shapes, sr)
}

func compare(of, to result) ratio {
	var values []float64
	for i := range of.Rounds {
		values = append(values, of.Rounds[i].RowsPerSec/to.Rounds[i].RowsPerSec)
	}
	q := ratio{Of: of.Name, To: to.Name}
	q.Min, q.Median, q.Max = spread(values)
	return q
}

// spread returns the minimum, median and maximum of values.
func spread(values []float64) (least, median, most float64) {
	v := slices.Sorted(slices.Values(values))
	n := len(v)
	return v[0], (v[(n-1)/2] + v[n/2]) / 2, v[n-1]
}

// column returns one figure of every round.
func (r result) column(of func(figures) float64) (values []float64) {
	for _, f := range r.Rounds {
		values = append(values, of(f))
	}
	return values
}

func (r *report) writeJSON(out io.Writer) error {
	e := json.NewEncoder(out)
	e.SetIndent("", "  ")
	return e.Encode(r)
}

// writeText prints the tables. CPU and memory are medians over the rounds; "-" means not measured.
func (r *report) writeText(out io.Writer) error {
	fmt.Fprintf(out, "%d rows of %d bytes of JSON, %d aggregates, %d tables, %d messages in flight, %d rounds, contenders in turn; %s\n",
		r.Rows, r.Payload, r.Aggregates, r.Tables, r.Window, r.Rounds, r.Time)
	fmt.Fprintf(out, "PostgreSQL %s, %d nats-server %s (file store), %s, %d CPUs for everything\n%s\n", r.Postgres, r.Servers, r.NATS, r.Go, r.CPUs, r.Settings)
	if r.varied {
		return r.writeVaried(out)
	}
	for _, s := range r.Shapes {
		fmt.Fprintf(out, "\n%s: %s\n", s.Shape, s.Describe)
		w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
		fmt.Fprintln(w, "\trows/s min\tmedian\tmax\tpeak MiB\tCPU µs/row: own\tnats-server\twalsender\tqueries\t")
		for _, c := range s.Contenders {
			c.writeRow(w)
		}
		if err := w.Flush(); err != nil {
			return err
		}
		for _, q := range s.Ratios {
			fmt.Fprintf(out, "  %s / %s: %.2f (%.2f to %.2f)\n", q.Of, q.To, q.Median, q.Min, q.Max)
		}
		s.writeDigests(out)
	}
	return nil
}

// writeVaried prints one table with a line for each shape: the first bridge's medians, and the speed of the others beside it.
func (r *report) writeVaried(out io.Writer) error {
	fmt.Fprintln(out)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(w, "\trows\trows/s\tMB/s\tpeak MiB\tCPU µs/row: own\tnats-server\twalsender\t")
	for _, c := range r.Shapes[0].Contenders[1:] {
		fmt.Fprintf(w, "%s rows/s\tratio\t", c.Name)
	}
	fmt.Fprintln(w)
	for _, s := range r.Shapes {
		bridge := s.Contenders[0]
		fmt.Fprintf(w, "%s\t%.0f\t%.0f\t%.1f\t%.0f\t%.1f\t%.1f\t%.1f\t", s.Shape,
			bridge.median(func(f figures) float64 { return float64(f.Rows) }),
			bridge.median(rowsPerSec),
			bridge.median(rowsPerSec)*float64(s.Payload)/1e6,
			bridge.median(func(f figures) float64 { return float64(f.PeakBytes) / (1 << 20) }),
			bridge.median(cpuPerRow),
			bridge.median(func(f figures) float64 { return f.perRow(f.NATSCPU) }),
			bridge.median(func(f figures) float64 { return f.perRow(f.WalsenderCPU) }))
		for _, c := range s.Contenders[1:] {
			fmt.Fprintf(w, "%.0f\t%.2f\t", c.median(rowsPerSec), compare(bridge, c).Median)
		}
		fmt.Fprintln(w)
	}
	return w.Flush()
}

func rowsPerSec(f figures) float64 { return f.RowsPerSec }

func cpuPerRow(f figures) float64 { return f.perRow(f.CPU) }

// perRow converts the seconds of a pass to microseconds for each row.
func (f figures) perRow(seconds float64) float64 { return seconds / float64(f.Rows) * 1e6 }

// ranged formats the median of values, and their range.
func ranged(decimals int, values []float64) string {
	least, median, most := spread(values)
	return fmt.Sprintf("%.*f (%.*f to %.*f)", decimals, median, decimals, least, decimals, most)
}

// median returns the median of one figure over the rounds.
func (r result) median(of func(figures) float64) float64 {
	_, median, _ := spread(r.column(of))
	return median
}

func (r result) writeRow(w io.Writer) {
	least, median, most := spread(r.column(rowsPerSec))
	fmt.Fprintf(w, "%s\t%.0f\t%.0f\t%.0f", r.Name, least, median, most)
	for _, of := range []struct {
		format string
		value  func(figures) float64
	}{
		{"%.0f", func(f figures) float64 { return float64(f.PeakBytes) / (1 << 20) }},
		{"%.1f", cpuPerRow},
		{"%.1f", func(f figures) float64 { return f.perRow(f.NATSCPU) }},
		{"%.1f", func(f figures) float64 { return f.perRow(f.WalsenderCPU) }},
		{"%.1f", func(f figures) float64 { return f.perRow(f.QueryCPU) }},
	} {
		median := r.median(of.value)
		if median == 0 {
			fmt.Fprint(w, "\t-")
			continue
		}
		fmt.Fprintf(w, "\t"+of.format, median)
	}
	fmt.Fprintln(w, "\t")
}
