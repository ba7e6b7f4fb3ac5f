package settings_test

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// defaults returns what servers without any settings show.
func defaults(t *testing.T) map[settings.Owner]remoting.Fields {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	st, err := store.Open(t.Context(), "/store", &store.Options{FS: memfs.New()})
	check(err)
	defer st.Close()
	names, err := namesrv.Start(t.Context(), namesrv.Options{Listen: "127.0.0.1:0"})
	check(err)
	defer names.Shutdown(t.Context())
	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer client.Close()
	resp, err := client.Invoke(t.Context(), names.Addr().String(), remoting.NewRequest(remoting.ReqGetNamesrvConfig, nil))
	check(err)
	ofNames, err := remoting.ParseProperties(resp.Body)
	check(err)
	ofNames.Set("listenPort", "9876")
	ofBroker := settings.Target{Store: new(st.Options()), Broker: new(broker.NewConfig()), Other: map[string]string{}}.Show()
	ofBroker.Set("storePathCommitLog", "")
	ofController := settings.Target{Controller: new(controller.Options), Other: map[string]string{}}.Show()
	return map[settings.Owner]remoting.Fields{settings.Store: ofBroker, settings.Broker: ofBroker, settings.Access: ofBroker, settings.NameServer: ofNames, settings.Controller: ofController}
}

// Under the heading of each owner, docs/settings.md lists exactly its settings,
// with their defaults and when they change.
func TestPageMatchesTable(t *testing.T) {
	page, err := os.ReadFile("../../docs/settings.md")
	if err != nil {
		t.Fatal(err)
	}
	threeCells := regexp.MustCompile("(?m)^\\| `[^|]*\\|[^|]*\\|[^|]*\\|")
	for owner, shown := range defaults(t) {
		_, section, _ := strings.Cut(string(page), "\n## Settings of the "+string(owner))
		section, _, _ = strings.Cut(section, "\n## ")
		listed := threeCells.FindAllString(section, -1)
		for _, r := range settings.Rows(owner) {
			row := fmt.Sprintf("| `%s` | %s | %s |", r.Name, shown.Value(r.Name), r.Mode)
			if i := slices.Index(listed, row); i >= 0 {
				listed = slices.Delete(listed, i, i+1)
			} else {
				t.Errorf("%s lacks %s", owner, row)
			}
		}
		if len(listed) > 0 {
			t.Errorf("%s has rows that are not in the table: %q", owner, listed)
		}
	}
}

// A live setting outside store.Tuning would be accepted and have no effect.
func TestLiveStoreSettingsAreTunable(t *testing.T) {
	for _, r := range settings.Rows(settings.Store) {
		if _, tunable := reflect.TypeFor[store.Tuning]().FieldByName(r.Field); tunable != (r.Mode == "at run time") {
			t.Errorf("%+v: in store.Tuning: %v", r, tunable)
		}
	}
}

func TestEveryConfigFieldHasASetting(t *testing.T) {
	for f := range reflect.TypeFor[broker.Config]().Fields() {
		if f.Name != "Access" && !slices.ContainsFunc(settings.Rows(settings.Broker), func(r settings.Row) bool { return r.Field == f.Name }) {
			t.Errorf("%s has none", f.Name)
		}
	}
}
