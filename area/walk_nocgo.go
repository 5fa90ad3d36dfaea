//go:build !cgo

package area

import "errors"

func (*Area) closest(_, _ int, _ float64) (*Cover, []uint64, error) {
	return nil, nil, errors.New("it needs H3, which is written in C, and this program was built with CGO_ENABLED=0")
}
