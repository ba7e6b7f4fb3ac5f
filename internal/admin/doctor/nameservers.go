package doctor

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/remoting"
)

// NameServersDiffer is a broker that has registered with only some of the name servers.
const NameServersDiffer Cause = "name-servers-differ"

// nameServersDiffer does not report a broker that has the name server in its settings. It registers
// every 30 s, so a name server that has just started lacks it for a while.
func nameServersDiffer(e *exam) {
	addrs := e.admin.NameServers()
	if len(addrs) < 2 {
		return
	}
	var mu sync.Mutex
	tables := make(map[string]map[string]remoting.BrokerData)
	_, err := admin.Gather(addrs, func(addr string) ([]struct{}, error) {
		info, err := admin.Ask[remoting.ClusterInfo](e.ctx, e.admin, addr, remoting.ReqGetBrokerClusterInfo, nil)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			tables[addr] = info.BrokerAddrTable
		}
		return nil, err
	})
	e.failed(err, "", NameServersDiffer)
	masters := make(map[string]string)
	for _, table := range tables {
		for name, set := range table {
			if addr := set.BrokerAddrs[0]; addr != "" {
				masters[name] = addr
			}
		}
	}
	for name, master := range masters {
		lacking := only(addrs, func(addr string) bool {
			table, answered := tables[addr]
			return answered && table[name].BrokerName == ""
		})
		if len(lacking) > 0 {
			e.judgeRegistration(name, master, lacking)
		}
	}
}

func (e *exam) judgeRegistration(name, addr string, lacking []string) {
	config, err := e.admin.Config(e.ctx, addr, remoting.ReqGetBrokerConfig)
	if e.failed(err, name, NameServersDiffer) {
		return
	}
	has := strings.FieldsFunc(config["namesrvAddr"], func(r rune) bool { return r == ';' })
	missing := only(lacking, func(ns string) bool {
		given, _, _ := strings.Cut(ns, "/") // one address of a DNS name
		return !slices.ContainsFunc(has, func(h string) bool { return h == ns || strings.HasPrefix(h, given+":") || h == given })
	})
	if len(missing) == 0 {
		e.cannotTell(name, textf("The name servers %s do not list the broker, which should register with them within %s.", list(lacking), span(30*time.Second)), NameServersDiffer)
		return
	}
	e.add(Finding{
		Severity: Critical, Broker: name,
		Summary:  textf("Broker %s is not registered with all name servers.", name),
		Evidence: []Text{textf("These do not list it: %s.", list(missing)), textf("Its namesrvAddr is %q.", config["namesrvAddr"])},
		Harm:     textf("Clients get different routes. Members of a group divide the queues differently, so some are read twice and others not at all."),
		Remedy:   textf("Give the broker all name servers."),
		Commands: []string{e.command("updateBrokerConfig", "-b", addr, "-k", "namesrvAddr", "-v", strings.Join(append(has, missing...), ";"))},
	})
}
