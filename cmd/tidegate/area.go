package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/area"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/router"
)

// areaFlags holds the flags of area.
type areaFlags struct {
	bbox, geojson, outbox, table string
	options                      area.Options
	// withoutMarkers is set for a configured table with --markers=false.
	withoutMarkers bool
}

func newAreaCmd(s *settings) *cobra.Command {
	f := &areaFlags{}
	cmd := &cobra.Command{
		Use:   "area",
		Short: "Print the subject filters that follow an area",
		Long: "Prints the subject filters for a consumer that follows an area, one per line. They match every feature whose routing point lies in the\n" +
			"area or on its edge, and some features in a margin around it: at most 1.6 km with h3_resolution 8, 2.4 km at a pole (--json prints\n" +
			"it). Filters do not overlap, as nats-server requires. The subject template and the resolution come from the configured outbox or\n" +
			"table, or from --subject and --resolution. With both flags, no configuration is needed. The command connects to no server.\n" +
			"The last filter has $all for the cell. It matches a deleted feature whose place is unknown, and the markers of a table.",
		Example: "  tidegate area --bbox 13.37,52.50,13.43,52.54\n" +
			"  tidegate area --geojson district.json --subject 'geo.parcels.*.{h3}' --resolution 8\n" +
			"  tidegate area --bbox 177,-19,-178,-16 | sed 's/^/--filter=/' | xargs nats consumer add OUTBOX fiji --pull --defaults",
		Args: noArgs,
	}

	s.addFileFlag(cmd)
	cmd.Flags().StringVar(&f.bbox, "bbox", "", "the area as west,south,east,north in degrees; west is greater than east across the antimeridian")
	cmd.Flags().StringVar(&f.geojson, "geojson", "", "a file with the area as GeoJSON or WKT, at most 32 MiB, 2,000,000 positions (1,000,000 as WKT) and 32 nested collections; - is standard input")
	cmd.Flags().StringVar(&f.outbox, "outbox", "", "the outbox whose features to follow, as schema.table, if there are several")
	cmd.Flags().StringVar(&f.options.Subject, "subject", "", "subject template with {h3}, instead of the outbox's; a value in place of a placeholder narrows it")
	cmd.Flags().IntVar(&f.options.Resolution, "resolution", 0, "the resolution of {h3} in the subjects")
	cmd.Flags().IntVar(&f.options.Max, "max", area.DefaultMax, "maximum number of filters for cells, up to 100000; with fewer filters the margin is wider")
	cmd.Flags().StringVar(&f.table, "table", "", "the layer under tables to follow, as schema.table, if there are several")
	cmd.Flags().Float64Var(&f.options.Reach, "reach", 0, "also match every feature of up to this diameter, in metres, that only touches the area")
	cmd.Flags().BoolVar(&f.options.Markers, "markers", false, "follow the markers of a configured table; on unless you write --markers=false")
	asJSON := addJSON(cmd)

	printCover := func() error {
		keepHeapNear(areaMemory)
		a, err := f.area(cmd.InOrStdin())
		if err != nil {
			return err
		}
		s.warnOfEmpty(emptyFlags(cmd, "outbox", "table", "subject"))
		if err := f.complete(cmd, s); err != nil {
			return err
		}

		cover, err := f.cover(a)
		if err != nil {
			return &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "tidegate area --help explains the flags"}
		}
		if f.withoutMarkers {
			cover.Filters = cover.Filters[:len(cover.Filters)-1]
		}
		if *asJSON {
			return printJSON(cmd.OutOrStdout(), map[string]any{
				"filters": cover.Filters, "resolution": cover.Resolution, "margin_metres": math.Ceil(cover.Margin),
			})
		}
		if cover.Resolution < f.options.Resolution {
			s.errs.Warn(fmt.Sprintf("the cells have resolution %d, not %d, and the filters also match features up to %s outside the area; --max allows more filters",
				cover.Resolution, f.options.Resolution, distance(cover.Margin)))
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), strings.Join(cover.Filters, "\n"))
		return err
	}

	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return untilSignal(cmd.Context(), printCover) }
	return cmd
}

// distance formats metres, which must be positive, with two significant digits, rounded up. Below 10 m it prints the nearest whole metre.
func distance(metres float64) string {
	unit := math.Pow(10, math.Floor(math.Log10(metres))-1)
	metres = math.Ceil(metres/unit) * unit

	switch {
	case metres < 1000:
		return fmt.Sprintf("%.0f m", metres)
	case metres < 10_000:
		return fmt.Sprintf("%.1f km", metres/1000)
	}
	return fmt.Sprintf("%.0f km", metres/1000)
}

// area returns the area that the flags describe.
func (f *areaFlags) area(stdin io.Reader) (a *area.Area, err error) {
	const hint = "write --bbox west,south,east,north in degrees, such as 13.37,52.50,13.43,52.54, or --geojson and a file"
	switch {
	case (f.bbox == "") == (f.geojson == ""):
		err = errors.New("tidegate area: needs either --bbox or --geojson")
	case f.outbox != "" && f.table != "":
		return nil, &exitcode.Error{Code: exitcode.Usage, Err: errors.New("tidegate area: takes either --outbox or --table"), Hint: "run it once for each"}
	case f.options.Max < 1:
		return nil, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("--max %d: want at least 1", f.options.Max), Hint: "the default is " + strconv.Itoa(area.DefaultMax)}
	case f.bbox != "":
		a, err = readBox(f.bbox)
	default:
		a, err = readArea(f.geojson, stdin)
	}
	if err != nil {
		return nil, &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: hint}
	}
	return a, nil
}

// maxFilters bounds the time and memory of a cover.
const maxFilters = 100_000

// cover returns the filters. It refuses a --max above the limit only if the area may need that many, which a coarse cover tells
// quickly: with each resolution, the cells along an edge grow by a factor of √7.
func (f *areaFlags) cover(a *area.Area) (*area.Cover, error) {
	o := f.options
	if o.Max > maxFilters {
		o.Max = area.DefaultMax
		coarse, err := a.Cover(o)
		if err != nil {
			return nil, err
		}
		if float64(len(coarse.Filters))*math.Pow(7, float64(o.Resolution-coarse.Resolution)/2) > maxFilters {
			return nil, fmt.Errorf("--max %d: the limit is %d filters", f.options.Max, maxFilters)
		}
		o.Max = maxFilters
	}
	return a.Cover(o)
}

// complete takes the subject template and the resolution from the configured outbox, unless flags set them.
// The same holds for --markers. With --subject and --resolution, it reads no configuration unless an outbox or a table is named.
func (f *areaFlags) complete(cmd *cobra.Command, s *settings) error {
	subject, resolution := cmd.Flags().Changed("subject"), cmd.Flags().Changed("resolution")
	if subject && resolution && f.outbox+f.table == "" {
		return nil
	}
	cfg, _, err := s.load(cmd, pgsession.Unlimited())
	if err != nil {
		return &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "with --subject and --resolution no configuration is needed"}
	}
	o, err := f.choose(cfg)
	if err != nil {
		return err
	}
	routed := source.AreaOptions(o)
	if !cmd.Flags().Changed("markers") {
		f.options.Markers = routed.Markers
	}
	f.withoutMarkers = routed.Markers && !f.options.Markers
	if !subject {
		f.options.Subject = routed.Subject
	} else if len(router.Columns(routed.Subject)) > 0 { // --subject may have a value for a column, and markers have none
		f.options.MarkerSubject = routed.Subject
	}
	if !resolution {
		f.options.Resolution = routed.Resolution
	}
	return nil
}

// choose returns how the table or outbox that the flags select is routed. Without a flag, outboxes of kind feature come first.
func (f *areaFlags) choose(cfg *config.Config) (*config.Outbox, error) {
	hasOutbox := slices.ContainsFunc(cfg.Outboxes, func(o config.Outbox) bool { return o.Kind == "feature" })
	meansOutbox := f.outbox != "" || hasOutbox || len(cfg.Tables) == 0
	if f.table == "" && meansOutbox {
		return f.chooseOutbox(cfg.Outboxes)
	}

	var names []string
	var chosen []config.Outbox
	for _, t := range cfg.Tables {
		o := t.Outboxes()[0]
		if o.Kind != "feature" {
			continue
		}
		names = append(names, t.Table)
		if f.table == "" || isNamed(t, f.table) {
			chosen = append(chosen, o)
		}
	}

	problem, hint := "--table "+f.table+": the configuration has no such table with a geometry", "choose one with --table: "+strings.Join(names, ", ")
	switch {
	case len(chosen) == 1:
		return &chosen[0], nil
	case len(names) == 0:
		problem, hint = "tidegate area: the configuration has no table with a geometry", "add the layer under tables, or name another file with --config"
	case f.table == "":
		problem = fmt.Sprintf("tidegate area: the configuration has %d tables that may have a geometry", len(names))
	}
	return nil, &exitcode.Error{Code: exitcode.Usage, Err: errors.New(problem), Hint: hint}
}

// chooseOutbox returns the outbox of kind feature that the flags select.
func (f *areaFlags) chooseOutbox(outboxes []config.Outbox) (*config.Outbox, error) {
	var names []string
	var chosen *config.Outbox
	for i, o := range outboxes {
		if o.Kind == "feature" {
			names = append(names, o.Table)
			if f.outbox == "" || f.outbox == o.Table {
				chosen = &outboxes[i]
			}
		}
	}
	switch {
	case len(names) == 0:
		return nil, &exitcode.Error{
			Code: exitcode.Usage, Err: errors.New("tidegate area: the configuration publishes no map features"),
			Hint: "name another with --config, or use --subject and --resolution, such as --subject 'geo.*.*.{h3}' --resolution 8",
		}
	case chosen == nil:
		return nil, &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("--outbox %s: the configuration has no such outbox of kind feature", f.outbox),
			Hint: "one of " + strings.Join(names, ", "),
		}
	case f.outbox == "" && len(names) > 1:
		return nil, &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("tidegate area: the configuration has %d outboxes of kind feature", len(names)),
			Hint: "choose one with --outbox: " + strings.Join(names, ", "),
		}
	}
	return chosen, nil
}
