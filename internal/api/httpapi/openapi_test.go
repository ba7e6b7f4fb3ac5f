package httpapi

import (
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/gantrymq/gantry/internal/rpc/waitwire"
)

// The tests in package server check each response against the same file.
func TestOpenAPIDescribesTheRequests(t *testing.T) {
	type parameter struct {
		Ref      string `yaml:"$ref"`
		Name, In string
		Schema   struct{ Type, Default string }
	}
	var spec struct {
		Paths      map[string]map[string]struct{ Parameters []parameter }
		Components struct {
			Parameters map[string]parameter
			Schemas    map[string]struct{ Properties map[string]any }
		}
	}
	if err := yaml.Unmarshal(openAPI, &spec); err != nil {
		t.Fatal(err)
	}
	same := func(what string, described, served []string) {
		if !slices.Equal(slices.Sorted(slices.Values(described)), slices.Sorted(slices.Values(served))) {
			t.Errorf("%s: the file has %v, and the server %v", what, described, served)
		}
	}
	defaults := map[string]string{"wait": defaultWait.String(), "invisible": defaultInvisible.String(), "max": "1", "envelope": "false"}
	all := slices.Clone(managingRoutes)
	for _, rt := range routes {
		all = append(all, managingRoute{method: "POST", path: rt.path, params: rt.params})
	}
	var described, served []string
	for path, methods := range spec.Paths {
		for method := range methods {
			described = append(described, strings.ToUpper(method)+" "+path)
		}
	}
	for _, rt := range all {
		served = append(served, rt.method+" "+rt.path)
		var names []string
		for _, p := range spec.Paths[rt.path][strings.ToLower(rt.method)].Parameters {
			if p.Ref != "" {
				p = spec.Components.Parameters[path.Base(p.Ref)]
			}
			if p.In == "query" {
				names = append(names, p.Name)
			}
			isList, byDefault := slices.Contains(repeatable, p.Name), defaults[p.Name]
			if ofDelayed := slices.Contains(rt.params, "id"); ofDelayed { // these routes take one key, and list many messages
				isList, byDefault = false, map[string]string{"max": strconv.Itoa(waitwire.DefaultMax)}[p.Name]
			}
			if rt.path == lettersPath && p.Name == "max" {
				byDefault = strconv.Itoa(defaultLetters)
			}
			if p.Name == "" || (p.Schema.Type == "array") != isList || p.Schema.Default != byDefault {
				t.Errorf("%s: %+v", rt.path, p)
			}
		}
		same(rt.path, names, rt.params)
	}
	same("operations", described, served)
	same("Envelope", slices.Sorted(maps.Keys(spec.Components.Schemas["Envelope"].Properties)), slices.Clone(envelopeMembers[:]))
}
