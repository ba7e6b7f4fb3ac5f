//go:build interop

package cluster

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/base/certs/certstest"
)

const managerKeys = "accessKey: manager, secretKey: managersecret"

// A guardedPair has access control, with the administrator manager.
type guardedPair struct {
	*pair
	aclFile string
	gantry  adminTool
}

// accessModels has, for the model of each Java version, the verbs that give worker01 its rights.
var accessModels = map[kind][]string{
	java494: {"updateAclConfig -a worker01 -s workersecret -t Orders=PUB|SUB -g billing=SUB"},
	java540: {"createUser -u worker01 -p workersecret", "createAcl -s User:worker01 -r Topic:Ord*,Group:billing -a Pub,Sub,Get -d Allow"},
}

// newGuardedPair makes servers of kind k with the access control of the version model.
func newGuardedPair(t *testing.T, k, model kind, more map[string]string) *guardedPair {
	g := &guardedPair{aclFile: filepath.Join(t.TempDir(), "plain_acl.yml")}
	set := map[string]string{"aclEnable": "true", "aclFile": g.aclFile}
	if model == java540 {
		const auth = "org.apache.rocketmq.auth."
		set = map[string]string{
			"authenticationEnabled": "true", "authenticationMetadataProvider": auth + "authentication.provider.LocalAuthenticationMetadataProvider",
			"authorizationEnabled": "true", "authorizationMetadataProvider": auth + "authorization.provider.LocalAuthorizationMetadataProvider",
			"initAuthenticationUser": `{"username":"manager","password":"managersecret"}`,
		}
	}
	maps.Copy(set, more)
	g.pair = newPair(t, k, brokerConfig{set: set})
	for _, arg := range g.last().argv {
		if home, ok := strings.CutPrefix(arg, "-Drocketmq.home.dir="); ok {
			g.aclFile = filepath.Join(home, "conf", "plain_acl.yml")
			os.Mkdir(filepath.Join(home, "conf", "acl"), 0o700)
		}
	}
	writeText(t, g.aclFile, "accounts: [{"+managerKeys+", admin: true}]")
	admin := gantryAdmin(t, g.namesrv, t.TempDir())
	g.gantry = func(args ...string) toolOutput {
		return admin(append(args, "--access-key", "manager", "--secret-key", "managersecret")...)
	}
	return g
}

// onCluster runs verbs that must succeed, and returns the output of the last.
func onCluster(t *testing.T, tool adminTool, verbs ...string) (stdout string) {
	t.Helper()
	for _, verb := range verbs {
		out := tool(strings.Fields(verb + " -c " + defaultCluster)...)
		if stdout = out.Stdout; out.failed() {
			t.Fatalf("%s: %+v", verb, out)
		}
	}
	return stdout
}

// Each client meets each model, and that of the other version by mutual TLS.
func TestAccessJavaClients(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for model, grant := range accessModels {
		for _, client := range javaKinds {
			t.Run(fmt.Sprintf("model=%s/client=%s", model, client), func(t *testing.T) {
				t.Parallel()
				g := newGuardedPair(t, gantry, model, nil)
				g.start(t)
				onCluster(t, g.gantry, append([]string{"updateTopic -t Orders", "updateTopic -t Payroll"}, grant...)...)
				properties := []string{"-Drocketmq.client.rebalance.waitInterval=500", "-Dcom.rocketmq.remoting.client.connect.timeout=60000"}
				if client != model {
					properties = append(properties, g.restartWithMutualTLS(t)...)
				}
				argv := slices.Insert(java(t, client, t.TempDir(), "gantry.look.Rights", g.namesrv), 1, properties...)
				out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).Output()
				for _, want := range []string{
					"send: SEND_OK", "batch: SEND_OK", "transaction: SEND_OK", "consume: [again, checked, one, two]", "query: one",
					"unsigned: CODE: 16", "wrong secret: CODE: 16", "send elsewhere: CODE: 16", "batch elsewhere: CODE: 16",
					"pull elsewhere: CODE: 16", "pull as another: CODE: 16",
				} {
					if !strings.Contains(string(out), "step "+want) {
						t.Fatalf("no %q; %v\n%s", want, err, out)
					}
				}
			})
		}
	}
}

// restartWithMutualTLS returns the properties that a Java client needs then.
func (g *guardedPair) restartWithMutualTLS(t *testing.T) []string {
	cert, key := certstest.Write(t)
	clientCert, clientKey := certstest.Write(t)
	g.stop(t)
	s := g.last()
	s.argv = append(s.argv, "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", clientCert)
	s.namesrvs = nil // start would ask them without TLS
	g.start(t)
	return []string{
		"-Dtls.enable=true", "-Dtls.test.mode.enable=false", "-Dtls.client.authServer=true",
		"-Dtls.client.trustCertPath=" + cert, "-Dtls.client.certPath=" + clientCert, "-Dtls.client.keyPath=" + clientKey,
	}
}

// accessVerbs end in the state in which they begin.
var accessVerbs = map[kind][]string{
	java494: {
		"updateAclConfig -a account2 -s 12345678 -i DENY -u SUB -w 10.0.0.* -m true", "updateGlobalWhiteAddr -g 10.10.103.*,10.0.0.5",
		"getAclConfig", "deleteAclConfig -a account2", "getAclConfig",
	},
	java540: {
		"createUser -u ann -p first -t Super", "updateUser -u ann -s disable", "getUser -u ann", "listUser", "listUser -f work",
		"createAcl -s User:ann -r Topic:*,Group:g -a Pub -d Allow", "updateAcl -s User:ann -r Group:g -a Sub,Get -d Deny -i 10.0.0.0/8",
		"getAcl -s User:ann", "listAcl -r Group", "deleteAcl -s User:ann -r Group:g", "listAcl", "deleteUser -u ann",
	},
}

// mqadmin and "gantry admin" print the same, and a Java broker takes over what they have made.
func TestAccessVerbs(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for model, verbs := range accessVerbs {
		t.Run(string(model), func(t *testing.T) {
			t.Parallel()
			g, dir := newGuardedPair(t, gantry, model, nil), t.TempDir()
			g.start(t)
			mqadmin, tools := warmMqadmin(t, model, g.namesrv, dir), filepath.Join(dir, "home", "conf", "tools.yml")
			writeText(t, tools, "{"+managerKeys+"}")
			onCluster(t, mqadmin, accessModels[model]...)
			samePrint := func(verbs ...string) {
				if theirs, ours := printedBy(t, mqadmin, verbs), printedBy(t, g.gantry, withPasswords(verbs)); theirs != ours {
					t.Errorf("mqadmin:\n%s\ngantry admin:\n%s", theirs, ours)
				}
			}
			samePrint(verbs...)

			back := newGuardedPair(t, model, model, nil)
			list := []string{"listAcl", "getUser -u worker01"}
			if model == java494 {
				samePrint("clusterAclConfigVersion")
				text, _ := os.ReadFile(g.aclFile)
				writeText(t, back.aclFile, string(text))
				list = []string{"getAclConfig"}
			}
			if back.start(t); model == java540 {
				mqadmin("copyUser", "-f", g.broker, "-t", back.broker)
				g.gantry("copyAcl", "-f", g.broker, "-t", back.broker)
			}
			// Java leaves an empty list out. Gantry gives it, because the dashboard needs it.
			noLists := strings.NewReplacer(" null ", "      ", " []   ", "      ", ": []\n", ": \n")
			ours, theirs := printedBy(t, g.gantry, withPasswords(list)), printedBy(t, back.gantry, withPasswords(list))
			if noLists.Replace(ours) != noLists.Replace(theirs) || !strings.Contains(ours, "billing") {
				t.Errorf("Gantry has:\n%s\nJava has:\n%s", ours, theirs)
			}

			writeText(t, tools, "{accessKey: worker01, secretKey: workersecret}")
			if out := mqadmin(list[0], "-b", g.broker); !strings.Contains(out.Stderr, "CODE: 16") {
				t.Errorf("without rights: %+v", out)
			}
		})
	}
}

// withPasswords has "gantry admin" print the passwords that mqadmin always prints.
func withPasswords(verbs []string) (changed []string) {
	for _, verb := range verbs {
		if name, _, _ := strings.Cut(verb, " "); name == "getUser" || name == "listUser" || name == "getAclConfig" {
			verb += " --show-passwords"
		}
		changed = append(changed, verb)
	}
	return changed
}

// printedBy returns what verbs print, without the account and secret that mqadmin echoes.
func printedBy(t *testing.T, tool adminTool, verbs []string) (text string) {
	for _, verb := range verbs {
		out, _, _ := strings.Cut(onCluster(t, tool, verb), "PlainAccessConfig")
		text += strings.TrimSpace(strings.TrimSuffix(out, "org.apache.rocketmq.common.")) + "\n"
	}
	return text
}

func TestAccessGRPCClients(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	endpoint := fmt.Sprint("127.0.0.1:", freePort(t))
	g := newGuardedPair(t, gantry, java540, map[string]string{"grpcServerPort": port(endpoint)})
	g.start(t)
	onCluster(t, g.gantry, "createUser -u ann -p pw", "createUser -u bob -p pw", "createAcl -s User:ann -r Topic:Q_*,Group:G_* -a Pub,Sub -d Allow")
	scenarios := map[string]string{"java": "produce", "go": "wakeup", "node": "produce", "python": "produce"}
	run := func(language, user, password, want string) {
		t.Run(language+"/"+user+":"+password, func(t *testing.T) {
			t.Parallel()
			scenario := scenarios[language]
			client := startGRPCClient(t, language, endpoint, "acl", []string{scenario}, "RMQ_ACCESS_KEY="+user, "RMQ_SECRET_KEY="+password)
			if got := client.wait(t)[scenario]; !strings.Contains(got, want) {
				t.Errorf("%q, want %q", got, want)
			}
		})
	}
	for language, scenario := range scenarios { // each writes date and signature in its own way
		topic, group := grpcNames(language, scenario, "acl")
		onCluster(t, g.gantry, "updateTopic -w 4 -r 4 -a +message.type=NORMAL -t "+topic, "updateSubGroup -g "+group)
		run(language, "ann", "pw", "pass")
	}
	run("go", "ann", "wrong", "check signature failed")
	run("go", "bob", "pw", "User:bob has no permission")
}
