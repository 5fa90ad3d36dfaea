package source

import (
	"strings"

	"github.com/tidegate-cdc/tidegate/area"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/router"
)

// AreaOptions returns how the features of an outbox are routed, for subject filters that follow an area.
func AreaOptions(o *config.Outbox) area.Options {
	collection := string(router.AppendToken(nil, []byte(o.Feature.Collection)))
	subject := strings.NewReplacer("{collection}", collection, "{table}", collection, "{aggregate_type}", collection).Replace(o.Subject)
	return area.Options{Subject: subject, Resolution: o.H3Resolution, Max: area.DefaultMax, Markers: o.EventTable().Changes}
}
