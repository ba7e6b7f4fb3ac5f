//go:build interop

package cluster

import (
	"flag"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/interop/differ"
)

var (
	differential             = flag.Bool("differential", false, "compare Gantry with Apache's brokers on the requests of careless clients")
	differentialSeed         = flag.Uint64("differential.seed", 0, "draws the combinations of variations; 0 is a new seed")
	differentialCombinations = flag.Int("differential.combinations", 200, "how many are drawn for each family of requests")
)

func differentialOptions(t *testing.T) differ.Options {
	if !*differential {
		t.Skip("needs -differential")
	}
	seed := *differentialSeed
	if seed == 0 {
		seed = uint64(rand.Uint32()) + 1
	}
	t.Logf("-differential.seed %d", seed)
	return differ.Options{Seed: seed, Combinations: *differentialCombinations}
}

func TestDifferential(t *testing.T) {
	opts := differentialOptions(t)
	var brokers []*differ.Broker
	for _, k := range append([]kind{gantry}, javaKinds...) {
		p := newPair(t, k, brokerConfig{set: differ.Settings})
		p.start(t)
		brokers = append(brokers, &differ.Broker{Name: string(k), Addr: p.broker, Namesrv: p.namesrv, Before5: k == java494})
	}
	differ.Compare(t, brokers[0], brokers[1:], opts)
}

func TestDifferentialBytes(t *testing.T) {
	differentialOptions(t)
	var servers []*differ.Broker
	for _, k := range append([]kind{gantry}, javaKinds...) {
		names := newNamesrv(t, k)
		names.start(t)
		servers = append(servers, &differ.Broker{Name: string(k), Namesrv: names.namesrvs[0], Before5: k == java494})
	}
	differ.CompareBytes(t, servers[0], servers[1:])
}

func TestDifferentialRights(t *testing.T) {
	opts := differentialOptions(t)
	// These verbs give the user its rights in the model of each Java version.
	for model, verbs := range map[kind]string{
		java494: "updateAclConfig -a worker01 -s workersecret -t " + differ.Own + "=PUB|SUB -g " + differ.Own + "=SUB",
		java540: "createUser -u worker01 -p workersecret\ncreateAcl -s User:worker01 -r Topic:" + differ.Own + ",Group:" + differ.Own + " -a Pub,Sub,Get -d Allow",
	} {
		t.Run("model="+string(model), func(t *testing.T) {
			g := newGuardedPair(t, gantry, model, differ.Settings)
			g.start(t)
			onCluster(t, g.gantry, strings.Split(verbs, "\n")...)
			b := &differ.Broker{Name: "gantry", Addr: g.broker, Namesrv: g.namesrv, Admin: access.Credentials{AccessKey: "manager", SecretKey: "managersecret"}}
			differ.Trespass(t, b, access.Credentials{AccessKey: "worker01", SecretKey: "workersecret"}, opts)
		})
	}
}
