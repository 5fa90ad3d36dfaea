package arch

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// failingH3 has the signatures of h3-go 4.2 and later. The function that Failing names returns an error.
const failingH3 = `package h3

import "errors"

type (
	Cell         int64
	LatLng       struct{ Lat, Lng float64 }
	CellBoundary []LatLng
)

var (
	Failing   string
	ErrFailed = errors.New("failed")
)

func errOf(name string) error {
	if name == Failing {
		return ErrFailed
	}
	return nil
}

func LatLngToCell(LatLng, int) (Cell, error)      { return 1, errOf("LatLngToCell") }
func Res0Cells() ([]Cell, error)                  { return []Cell{0}, errOf("Res0Cells") }
func GreatCircleDistanceRads(_, _ LatLng) float64 { return 0.1 }
func (c Cell) Children(int) ([]Cell, error)       { return []Cell{c + 1}, errOf("Children") }
func (Cell) LatLng() (LatLng, error)              { return LatLng{}, errOf("LatLng") }
func (Cell) Boundary() (CellBoundary, error)      { return CellBoundary{{}}, errOf("Boundary") }
func (c Cell) Resolution() int                    { return int(c) }
func (Cell) IsValid() bool                        { return true }
`

// h3Probe prints each function of failingH3 whose error is dropped.
const h3Probe = `package main

import (
	"errors"

	"github.com/uber/h3-go/v4"

	"` + module + `/area"
	"` + module + `/internal/geometry"
)

func main() {
	h3.Failing = "LatLngToCell"
	if _, ok := geometry.Cell(0, 0, 8); ok {
		println(h3.Failing)
	}
	a, _ := area.Box(0, 0, 1, 1)
	for _, h3.Failing = range []string{"Res0Cells", "Children", "LatLng", "Boundary"} {
		if _, err := a.Cover(area.Options{Subject: "geo.{h3}", Resolution: 8}); !errors.Is(err, h3.ErrFailed) {
			println(h3.Failing)
		}
	}
}
`

// An application may select a newer h3-go than go.mod does. Every other test builds with the version in go.mod.
func TestNewerH3CompilesAndItsErrorsAreReported(t *testing.T) {
	dir := t.TempDir()
	files := map[string]string{"h3/go.mod": "module github.com/uber/h3-go/v4\n", "h3/h3.go": failingH3, "probe/main.go": h3Probe}
	for _, name := range []string{"go.mod", "go.sum"} {
		text, err := os.ReadFile("../../" + name)
		if err != nil {
			t.Fatal(err)
		}
		files[name] = string(text)
	}
	files["go.mod"] += "\nreplace github.com/uber/h3-go/v4 => " + filepath.Join(dir, "h3") + "\n"
	// Only a package of the module may import an internal one.
	files["overlay.json"] = fmt.Sprintf(`{"Replace": {"internal/arch/probe/main.go": %q}}`, filepath.Join(dir, "probe", "main.go"))
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	command := exec.Command("go", "run", "-modfile", filepath.Join(dir, "go.mod"), "-overlay", filepath.Join(dir, "overlay.json"), "./internal/arch/probe")
	command.Dir, command.Env = "../..", append(os.Environ(), "CGO_ENABLED=1")
	if out, err := command.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("the build fails, or errors are dropped: %v\n%s", err, out)
	}
}
