package nouncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

var settingsNoun = noun{
	name: "settings",
	summary: `Show and change the settings of running brokers
Each replica has its own settings, so the verbs work on all masters and slaves of the
cluster. --broker with a name chooses one replica group, and with an address one replica.`,
	verbs: []verb{
		{"get [NAME...]", `Show settings, and where brokers differ
Without a name, it shows all. A setting has one row for each of its values. The column
CHANGES says whether "gantry settings set" can change it, or whether it needs a restart.`,
			"fileReservedTime\n--differing\n--broker 10.0.0.1:10911 --json", getSettings},
		{"list", "Show all settings, and where brokers differ", "\n--differing", getSettings},
		{"set NAME=VALUE...", `Change settings without a restart
Each broker applies all of the settings or none. It saves them in its configuration
file, or else in its data directory, so the change survives a restart. A setting that
needs a restart is rejected. A replica that is down does not get the change, and the
command then fails: repeat it when that replica is back.`,
			"fileReservedTime=168\nmaxMessageSize=8388608 --broker broker-a", setSettings},
	},
}

// replicas returns the masters and slaves of the scope, in which an address means only that replica.
// absent is an error if the scope has further replicas that are not running.
func (s *session) replicas(ctx context.Context) (chosen []admin.Broker, absent, err error) {
	all, err := s.cluster(ctx)
	if err != nil {
		return nil, nil, err
	}
	words := strings.Split(*s.scope.broker, ",")
	inScope := func(name, addr string) bool {
		return *s.scope.broker == "" || slices.Contains(words, name) || slices.Contains(words, addr)
	}
	absences, absent := s.Absent(ctx)
	for _, group := range absences {
		for _, m := range group.Gone {
			if group.Cluster == all[0].Cluster && inScope(group.Name, m.Addr) {
				absent = errors.Join(absent, fmt.Errorf("the replica %s of %s is not running, and was left out; start it and repeat the command, or remove it with: %s",
					m.Addr, group.Name, s.Reaching(admin.CommandLine("cluster retire", m.Addr))))
			}
		}
	}
	return slices.DeleteFunc(all, func(b admin.Broker) bool { return !inScope(b.Name, b.Addr) }), absent, nil
}

// settingsInScope asks the replicas of the scope. missing is an error if that has left some out.
func (s *session) settingsInScope(ctx context.Context) (all []admin.BrokerSettings, missing, err error) {
	brokers, absent, err := s.replicas(ctx)
	if err != nil {
		return nil, nil, err
	}
	if all, err = s.SettingsOfBrokers(ctx, brokers); admin.Failed(err) {
		return nil, nil, err
	}
	return all, errors.Join(err, absent), nil
}

func unknownSetting(name, where string) error {
	return admin.NotFoundf("%s has no setting %q; %s", where, name, cmp.Or(settings.Hint(name), `"gantry settings get" lists them`))
}

func getSettings(f flags) action {
	onlyDiffering := f.Bool("differing", false, "only settings in which brokers differ, apart from those that identify a replica")
	return func(ctx context.Context, s *session) error {
		all, missing, err := s.settingsInScope(ctx)
		if err != nil {
			return err
		}
		names, err := settingNames(all, s.Args)
		if err != nil {
			return err
		}
		out := s.Table("SETTING", "VALUE", "BROKERS", "CHANGES")
		out.OneLineEach = true
		var unequal []string
		for _, name := range names {
			values := admin.ValuesOfSetting(all, name)
			differs := len(values) > 1 && !settings.IsOwnToReplica(name) && name != "brokerName"
			if *onlyDiffering && !differs {
				continue
			}
			for _, v := range values {
				out.Row(v, name, cmp.Or(v.Value, `""`), holders(v.Brokers, all), whenItChanges(v.NeedsRestart))
			}
			if slices.ContainsFunc(values, func(v admin.SettingValue) bool { return v.DiffersIn != nil }) {
				unequal = append(unequal, name)
			}
		}
		out.Print()
		if len(unequal) > 0 {
			s.Note("replicas of one group differ in %s, so a failover changes how that group behaves", joined(unequal))
		}
		return missing
	}
}

// settingNames returns the names that were asked for, or else those of all settings.
func settingNames(all []admin.BrokerSettings, asked []string) ([]string, error) {
	known := make(map[string]string)
	for _, b := range all {
		maps.Copy(known, b.Values)
	}
	for _, name := range asked {
		if _, ok := known[name]; !ok {
			return nil, unknownSetting(name, "the cluster")
		}
	}
	if len(asked) > 0 {
		return asked, nil
	}
	return slices.Sorted(maps.Keys(known)), nil
}

// holders names some of all brokers: a whole replica group by its name, and other replicas by their addresses.
func holders(some []admin.Broker, all []admin.BrokerSettings) string {
	if len(some) == len(all) {
		return "all"
	}
	return joined(distinctOf(some, func(b admin.Broker) string {
		if slices.ContainsFunc(all, func(o admin.BrokerSettings) bool { return o.Name == b.Name && !slices.Contains(some, o.Broker) }) {
			return b.Addr
		}
		return b.Name
	}))
}

func whenItChanges(needsRestart *bool) string {
	switch {
	case needsRestart == nil:
		return "unknown (Java)"
	case *needsRestart:
		return "with a restart"
	}
	return "at run time"
}

// parseAssignments reads NAME=VALUE arguments, or one name followed by its value.
func parseAssignments(args []string) (wanted remoting.Fields, err error) {
	if len(args) == 2 && !strings.Contains(args[0], "=") {
		args = []string{args[0] + "=" + args[1]}
	}
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		name = strings.TrimSpace(name)
		if !ok || name == "" {
			return nil, verbs.Usagef("%q is not NAME=VALUE", arg)
		}
		if _, repeated := wanted.Get(name); repeated {
			return nil, verbs.Usagef("%s is given twice", name)
		}
		wanted.Set(name, strings.TrimSpace(value))
	}
	return wanted, nil
}

func setSettings(flags) action {
	return func(ctx context.Context, s *session) error {
		wanted, err := parseAssignments(s.Args)
		if err != nil {
			return err
		}
		all, missing, err := s.settingsInScope(ctx)
		if err != nil {
			return err
		}
		if err := checkNames(wanted, all); err != nil {
			return err
		}
		if err := s.CheckSettings(ctx, all, wanted); errors.Is(err, admin.ErrHarmfulSetting) {
			return verbs.Usagef("%v", err)
		} else if err != nil {
			return err
		}
		var changes []admin.SettingChange
		for i, b := range all {
			done, err := s.ChangeSettings(ctx, b, wanted)
			changes = append(changes, done...)
			if err != nil { // the others would probably reject it too
				missing = errors.Join(fmt.Errorf("broker %s at %s: %w; the change has reached %d of %d replicas", b.Name, b.Addr, err, i, len(all)), missing)
				break
			}
		}
		s.printSettingChanges(changes)
		return missing
	}
}

// checkNames rejects a setting that a broker does not have. A Java broker would accept any name.
func checkNames(wanted remoting.Fields, all []admin.BrokerSettings) error {
	for name := range wanted.All() {
		for _, b := range all {
			if _, ok := b.Values[name]; !ok {
				return unknownSetting(name, "the broker at "+b.Addr)
			}
		}
	}
	return nil
}

func (s *session) printSettingChanges(changes []admin.SettingChange) {
	if len(changes) == 0 {
		return
	}
	out := s.Table("BROKER", "ADDRESS", "SETTING", "BEFORE", "AFTER")
	var java []admin.Broker
	for _, c := range changes {
		out.Row(c, c.Broker.Name, c.Addr, c.Difference.Name, cmp.Or(c.Before, `""`), cmp.Or(c.After, `""`))
		if !c.IsInForce {
			java = append(java, c.Broker)
		}
	}
	out.Print()
	if len(java) < len(changes) {
		s.Wrapped("The change is in force on Gantry's brokers, and survives a restart. A new or wiped replica inherits only some changes, so put it into that replica's configuration too.")
	}
	if len(java) > 0 {
		s.Wrapped("The Java brokers of %s apply some settings only after a restart. "+
			"They rewrite the broker.conf that they were started with, without its comments. If they have none, a restart undoes the change.", joined(namesOf(java)))
	}
}
