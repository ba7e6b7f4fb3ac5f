package broker_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Servers without any settings show the defaults of the rows.
func TestServersHaveTheDefaultsOfTheRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		names := servertest.NameServer(t, host, "127.0.0.1:0")
		client := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Network: host}})
		defer client.Close()
		resp, err := client.Invoke(t.Context(), names.Addr().String(), remoting.NewRequest(remoting.ReqGetNamesrvConfig, nil))
		must(t, err)
		ofNames, err := remoting.ParseProperties(resp.Body)
		must(t, err)
		ofNames.Set("listenPort", settings.Target{NameServer: new(namesrv.Options)}.Show().Value("listenPort"))

		for owner, shown := range map[settings.Owner]remoting.Fields{
			settings.Broker:     new(broker.Config).Properties(),
			settings.Access:     ofNames,
			settings.NameServer: ofNames,
			settings.Controller: settings.Target{Controller: new(controller.Options)}.Show(),
		} {
			for name, want := range settings.Defaults(owner).All() {
				if got, ok := shown.Get(name); !ok || got != want {
					t.Errorf("%s: %s=%s, want %s", owner, name, got, want)
				}
			}
		}
	})
}

// A change of any field of broker.Config changes exactly one setting.
func TestEveryConfigFieldHasASetting(t *testing.T) {
	cfg := broker.NewConfig()
	before := cfg.Properties()
	for _, part := range []any{&cfg, &cfg.Access} {
		for f, v := range reflect.ValueOf(part).Elem().Fields() {
			if !f.IsExported() || f.Name == "Access" {
				continue
			}
			switch v.Kind() {
			case reflect.Bool:
				v.SetBool(!v.Bool())
			case reflect.String:
				v.SetString("other")
			case reflect.Slice:
				v.Set(reflect.ValueOf([]string{"other:1"}))
			default:
				v.SetInt(v.Int() ^ 1<<30) // more than a second, if it is a duration
			}
			var changed []string
			for name, value := range cfg.Properties().All() {
				if value != before.Value(name) {
					changed = append(changed, name)
				}
			}
			if len(changed) != 1 {
				t.Errorf("%s has the settings %q, want one", f.Name, changed)
			}
			cfg = broker.NewConfig()
		}
	}
}

func TestBindRefusesASettingWithoutField(t *testing.T) {
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, "controllerDLegerPeers has 0 fields") {
			t.Errorf("got panic %s, want one that names the setting", got)
		}
	}()
	settings.Bind(settings.Controller, func(o *controller.Options) []settings.Field {
		return []settings.Field{settings.ControllerGroup.At(&o.Group)}
	})
}
