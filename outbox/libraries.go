package outbox

import (
	"reflect"
	"strings"
)

// unwrap returns the transaction inside a value of GORM or Bun, and any other value as it is. It reads their exported fields by name, so
// that this package need not import them. Bun's own methods would not do: they expect "?" in place of "$1".
func unwrap(tx any) any {
	v := reflect.Indirect(reflect.ValueOf(tx))
	if v.Kind() != reflect.Struct {
		return tx
	}
	var path []string
	switch name := v.Type().PkgPath() + "." + v.Type().Name(); {
	case name == "gorm.io/gorm.DB":
		path = []string{"Statement", "ConnPool"}
	case strings.HasPrefix(name, "github.com/uptrace/bun") && strings.HasSuffix(name, ".Tx"):
		path = []string{"Tx"}
	default:
		return tx
	}
	for _, field := range path {
		v = reflect.Indirect(v).FieldByName(field)
		if v.Kind() == reflect.Interface {
			v = v.Elem()
		}
		if !v.IsValid() || v.IsZero() { // as after a Begin that has failed
			return tx
		}
	}
	return v.Interface()
}
