package cli

import (
	"crypto/tls"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/certs/certstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/remoting"
)

// All passwords of these tests contain "hush".
const (
	usersConf    = "authenticationEnabled=true\nauthorizationEnabled=true\nnamesrvAclEnable=true\n" + `initAuthenticationUser={"username":"root","password":"root-hush"}` + "\n"
	innerConf    = `innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"hush #${1}"}` + "\n"
	accountsYAML = "accounts:\n- {accessKey: manager, secretKey: manager-hush, admin: true}\n"
)

// signedBy returns the words of a command with the keys of a user.
func signedBy(user, command string, more ...string) []string {
	return slices.Concat(strings.Fields(command), more, []string{"--access-key", user, "--secret-key", user + "-hush"})
}

func rewrite(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// pollUntil waits for what another server does in the background.
func (r *running) pollUntil(what string, done func() bool) {
	r.b.t.Helper()
	for end := time.Now().Add(patience); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			r.b.t.Fatalf("waiting for %s\n%s", what, r.stderr)
		}
	}
}

// hangUp sends SIGHUP to the server and waits until it has served it.
func (r *running) hangUp() {
	served := func() int { return strings.Count(r.stderr.String(), "SIGHUP: ") }
	before := served()
	r.hangups <- syscall.SIGHUP
	r.pollUntil("the reload", func() bool { return served() > before })
}

func TestSendWithoutTheRightToGetKeepsAKeyInOneQueue(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--config", writeFile(t, "broker.conf", usersConf))
		for _, verb := range []string{"updateTopic -t Prices -a +cleanup.policy=COMPACTION", "createUser -u ann -p ann-hush", "createAcl -s User:ann -r Topic:Prices -a Pub -d Allow"} {
			s.must(exitOK, signedBy("root", "admin "+verb+" -c DefaultCluster")...)
		}
		if out := s.mustIn(exitOK, "1\n2\n", signedBy("ann", "send Prices --key K --lines")...); strings.Count(out, " queue 3 ") != 2 {
			t.Error(out)
		}
	})
}

func TestUserVerbs(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b, conf := newBench(t), writeFile(t, "broker.conf", usersConf)
		from, to := b.serve("--config", conf), b.serve("--config", conf, "--data", "/other")
		admin := func(s *running, code int, verb string) string {
			t.Helper()
			return s.must(code, signedBy("root", "admin "+verb+" -c DefaultCluster")...)
		}
		admin(from, exitOK, "createUser -u ann -p other")
		admin(from, exitFailed, "createUser -u ann -p other")
		admin(from, exitOK, "updateUser -u ann -p ann-hush")
		admin(from, exitOK, "createAcl -s User:ann -r Topic:Ord*,Topic:Bills,Group:g,Cluster:* -a Pub,Sub,Get -d Allow -i 127.0.0.0/8")
		admin(from, exitOK, "deleteAcl -s User:ann -r Topic:Bills")
		from.must(exitFailed, signedBy("ann", "admin copyUser -f", from.at.Broker, "-t", to.at.Broker)...)
		for _, verb := range []string{"copyUser", "copyAcl"} {
			from.must(exitOK, signedBy("root", "admin "+verb, "-f", from.at.Broker, "-t", to.at.Broker)...)
		}
		if got := admin(to, exitOK, "listAcl -r Topic:"); !strings.Contains(got, "[Pub, Sub, Get]") || strings.Contains(got, "Group:g") {
			t.Error(got)
		}
		to.must(exitOK, signedBy("ann", "send Orders --body x")...)
		to.must(exitOK, signedBy("ann", "receive Orders --group g --from-earliest -n 1")...)
		for _, command := range []string{"send Bills --body x", "receive Orders --group other -n 1", "receive Bills -n 1", "query Bills k"} {
			if got := to.ask(signedBy("ann", command)...); got.code != exitFailed || !strings.Contains(got.stderr, "User:ann has no permission") {
				t.Errorf("%s: %+v", command, got)
			}
		}
		if got := admin(to, exitOK, "listUser --show-passwords"); !strings.Contains(got, "ann-hush") {
			t.Error(got)
		}
		admin(to, exitOK, "deleteUser -u ann")
		admin(to, exitFound, "getUser -u ann")
	})
}

// createAcl said "success" to a policy that nothing would apply.
func TestPoliciesWithoutAuthorizationAreWarnedOf(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const warning = "policies have no effect"
		for _, on := range []bool{false, true} {
			s := newBench(t).serve("--config", writeFile(t, "broker.conf", usersConf), "--set", "authorizationEnabled="+strconv.FormatBool(on))
			got := s.ask(signedBy("root", "admin createAcl -c DefaultCluster -s User:root -r Topic:Orders -a Pub -d Deny")...)
			if got.code != exitOK || strings.Contains(got.stderr, warning) == on {
				t.Errorf("authorizationEnabled=%v: %+v", on, got)
			}
			if log := s.stop().stderr; strings.Contains(log, warning) == on {
				t.Errorf("authorizationEnabled=%v: the log is\n%s", on, log)
			}
		}
	})
}

func TestEitherSwitchEnablesBothChecks(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for _, missing := range []string{"authenticationEnabled=true\n", "authorizationEnabled=true\n"} {
			s := newBench(t).serve("--config", writeFile(t, "broker.conf", strings.Replace(usersConf, missing, "", 1)))
			for _, step := range []struct {
				args   []string
				passes bool
			}{
				{signedBy("root", "user create ann --password ann-secret"), true},
				{signedBy("root", "send Orders --body x"), true},
				{strings.Fields("send Orders --body x --access-key ann --secret-key ann-secret"), false},
				{strings.Fields("send Orders --body x --access-key root --secret-key mistyped"), false},
			} {
				if got := s.ask(step.args...); (got.code == exitOK) != step.passes {
					t.Errorf("without %s: %v: %+v", missing, step.args, got)
				}
			}
			s.stop()
		}
	})
}

func TestSecretsFromTheEnvironment(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		conf := writeFile(t, "broker.conf", `initAuthenticationUser={"username":"root","password":"${ROOT_PW}"}`)
		t.Setenv("GANTRY_AUTHENTICATION_ENABLED", "true")
		if _, _, err := serveOptions(t, "--config", conf); err == nil || !strings.Contains(err.Error(), "${ROOT_PW}") {
			t.Errorf("without the variable: %v", err)
		}
		t.Setenv("ROOT_PW", "root-hush")
		s := newBench(t).serve("--config", conf)
		s.must(exitOK, signedBy("root", "send Orders --body x")...)
		s.must(exitFailed, "send", "Orders", "--body", "x", "--access-key", "root", "--secret-key", "${ROOT_PW}")
	})
}

func TestBrokerWithoutCredentialsCannotRegister(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s := b.serve("--set", "aclEnable=true", "--set", "aclFile="+writeFile(t, "acl.yml", accountsYAML))
		stranger := b.server(append([]string{"broker", "--namesrv", s.at.NameServer, "--data", "/other", "--listen", "127.0.0.1:0", "--set", "brokerName=stranger"}, smallSizes...)...)
		stranger.pollUntil("the advice", func() bool {
			return strings.Contains(stranger.stderr.String(), "give the broker innerClientAuthenticationCredentials")
		})
		if route := s.must(exitOK, "admin", "topicRoute", "-t", "TBW102"); strings.Contains(route, "stranger") || !strings.Contains(route, "broker-a") {
			t.Error(route)
		}
	})
}

func TestWhereCommandsFindCredentials(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--set", "aclEnable=true", "--set", "aclFile="+writeFile(t, "acl.yml", accountsYAML))
		home := t.TempDir()
		t.Setenv("ROCKETMQ_HOME", home)
		send := []string{"send", "Orders", "--body", "x"}
		if got := s.ask(send...); got.code != exitFailed || !strings.Contains(got.stderr, "--access-key") {
			t.Errorf("%+v", got)
		}
		s.must(exitUsage, append(send, "--access-key", "manager")...)
		tools := filepath.Join(home, "conf", "tools.yml")
		s.must(exitFailed, append(send, "--credentials", tools)...)
		os.Mkdir(filepath.Dir(tools), 0o700)
		rewrite(t, tools, "\ufeffaccessKey: manager \r\nsecretKey: manager-hush\r\n")
		s.must(exitOK, strings.Fields("admin updateAclConfig -c DefaultCluster -a labourer -s labourer-hush -t Bills=PUB")...)
		s.must(exitOK, strings.Fields("admin updateAclConfig -c DefaultCluster -a foreman -s foreman-hush -m true")...)
		s.must(exitOK, strings.Fields("admin updateAclConfig -c DefaultCluster -a foreman -t Bills=SUB")...)
		if out := s.must(exitOK, "admin", "getAclConfig", "-c", "DefaultCluster"); !regexp.MustCompile(`foreman\n.*\n.*\n +admin +: true`).MatchString(out) {
			t.Errorf("an update without -m has left:\n%s", out)
		}
		for flag, shown := range map[string]bool{"": false, "--show-passwords": true} {
			if got := s.must(exitOK, strings.Fields("admin getAclConfig -c DefaultCluster "+flag)...); strings.Contains(got, "hush") != shown {
				t.Errorf("with %q:\n%s", flag, got)
			}
		}

		t.Setenv(accessKeyEnv, "labourer")
		t.Setenv(secretKeyEnv, "labourer-hush")
		s.must(exitOK, "send", "Bills", "--body", "x")
		s.must(exitFailed, send...)
		s.must(exitOK, append(send, "--credentials", tools)...)
	})
}

func TestNothingSecretIsPrinted(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b, conf, dir := newBench(t), writeFile(t, "broker.conf", usersConf+innerConf), filepath.Join(t.TempDir(), "store")
		b.fs = vfs.OS()
		s := b.serve("-v", "--config", conf, "--data", dir, "--set", "metricsExporterType=PROM", "--set", "metricsPromExporterPort=0")
		check := func(what string, got outcome) {
			if text := got.stdout + got.stderr; strings.Contains(text, "hush") || strings.Contains(text, "Signature") || got.code == exitUsage {
				t.Errorf("%s: exit code %d\n%s", what, got.code, text)
			}
		}
		for _, command := range []string{
			"send Orders --body x", "admin createUser -c DefaultCluster -u ann -p ann-hush", "admin getBrokerConfig -c DefaultCluster",
			"admin getNamesrvConfig", "admin brokerStatus -c DefaultCluster",
			"admin listUser -c DefaultCluster", "admin listUser -c DefaultCluster --json", "admin getUser -c DefaultCluster -u ann",
		} {
			check(command, s.ask(signedBy("root", command, "-v")...))
		}
		s.must(exitFailed, "send", "Orders", "--body", "x", "--access-key", "ann-hush", "--secret-key", "ann")
		s.at.HTTP = "root:root-hush@" + s.at.HTTP
		status, metrics := s.get("/metrics")
		if check("metrics", outcome{stdout: metrics}); status != http.StatusOK || !strings.Contains(metrics, `gantry_access_refusals_total{reason="unknown_user"}`) {
			t.Errorf("no refusals among the metrics: %d", status)
		}
		check("the log", s.stop())

		users := filepath.Join("config", "users.json")
		b.must(exitOK, "store", "verify", dir)
		b.must(exitOK, "store", "repair", dir, "--out", dir+"2")
		if info, err := os.Stat(filepath.Join(dir+"2", users)); err != nil || info.Mode() != 0o600 && runtime.GOOS != "windows" {
			t.Errorf("the copy of the users: %v, %v", info, err)
		}
		rewrite(t, filepath.Join(dir+"2", users), `{"root":{"password":hush`)
		for _, d := range []string{dir, dir + "2"} {
			for _, args := range [][]string{{"info", d}, {"verify", d}, {"export", d}, {"recover", "--dry-run", d}, {"diff", dir, d}, {"dump", filepath.Join(d, users)}} {
				check(args[0], b.run(append([]string{"store", "-v", "--config", conf}, args...)...))
			}
		}
	})
}

func TestHangupReloads(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		acl := writeFile(t, "plain_acl.yml", accountsYAML)
		fixed := "aclEnable=true\naclFile=" + filepath.ToSlash(acl) + "\n"
		conf := writeFile(t, "broker.conf", fixed)
		s := newBench(t).serve("--config", conf)
		inForce := func() string {
			return strings.ReplaceAll(s.must(exitOK, signedBy("successor", "admin getBrokerConfig -c DefaultCluster")...)+s.must(exitOK, "admin", "getNamesrvConfig"), " ", "")
		}
		rewrite(t, acl, strings.ReplaceAll(accountsYAML, "manager", "successor"))
		rewrite(t, conf, fixed+"fileReservedTime=99\norderMessageEnable=true\n")
		s.hangUp()
		want := inForce()
		if !strings.Contains(want, "fileReservedTime=99") || !strings.Contains(want, "orderMessageEnable=true") {
			t.Errorf("not reloaded:\n%s", want)
		}
		rewrite(t, acl, "accounts: [")
		for _, invalid := range []string{"orderMessageEnable=perhaps", "fileReservedTime=long"} {
			rewrite(t, conf, fixed+invalid)
			if s.hangUp(); inForce() != want || !strings.Contains(s.stderr.String(), invalid) {
				t.Errorf("%s has changed a setting, or is not named:\n%s", invalid, s.stderr)
			}
		}
	})
}

// A master with name server and controller, and its slave, work with mutual TLS and access
// control between all of them.
func TestMutualTLSOnEveryPort(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		cert, key := certstest.Write(t)
		peerCert, peerKey := certstest.Write(t)
		b, conf := newBench(t), writeFile(t, "broker.conf", usersConf+innerConf+"enableControllerMode=true\nminInSyncReplicas=1\n")
		s := b.serve("--config", conf, "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", peerCert, "--http", "127.0.0.1:0",
			"--controller-listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0")
		peer := []string{"--tls-cert", peerCert, "--tls-key", peerKey, "--tls-ca", cert}
		s.pollUntil("a master", func() bool { return s.ask(signedBy("root", "send Orders --body x", peer...)...).code == exitOK })
		slave := b.server(slices.Concat([]string{
			"broker", "--config", conf, "--data", "/slave", "--listen", "127.0.0.1:0", "--namesrv", s.at.NameServer, "--tls-client-ca", cert,
			"--set", "controllerAddr=" + s.at.Controller,
		}, peer, smallSizes)...)
		slave.pollUntil("the stream", func() bool { return strings.Contains(s.stderr.String(), "sending the log to a replica") })
		slave.stop()

		source, err := certs.Load(certs.Files{Cert: peerCert, Key: peerKey, ServerCA: cert})
		if err != nil {
			t.Fatal(err)
		}
		ports := s.portsBy(source.Client(false))
		newCert, newKey := certstest.Write(t)
		os.Rename(newCert, cert)
		os.Rename(newKey, key)
		s.hangUp()
		source.Reload() // trusts only the new certificate
		for name, addr := range ports {
			if err := s.b.shakeHands(addr, source.Client(false)); err != nil {
				t.Errorf("%s after the reload: %v", name, err)
			}
			if name == "HTTP" { // health probes have neither TLS nor a certificate
				continue
			}
			if s.b.shakeHands(addr, &tls.Config{InsecureSkipVerify: true}) == nil {
				t.Errorf("%s asks for no certificate", name)
			}
			if _, err := s.b.invokeAs("root", nil, addr, remoting.ReqGetBrokerConfig); err == nil {
				t.Errorf("%s answers without TLS", name)
			}
		}
		if resp, err := s.b.invokeAs("", source.Client(false), s.at.Controller, remoting.ReqGetControllerMetadata); err != nil || resp.Code != remoting.CodeNoPermission {
			t.Errorf("the controller, unsigned: %v, %v", resp, err)
		}
	})
}

// portsBy returns the addresses of all ports; it asks the broker for that of replication.
func (r *running) portsBy(config *tls.Config) map[string]string {
	resp, err := r.b.invokeAs("root", config, r.at.Broker, remoting.ReqExchangeBrokerHAInfo)
	if err != nil {
		r.b.t.Fatal(err)
	}
	host, port, _ := splitAddress(r.at.Broker)
	return map[string]string{
		"name server": r.at.NameServer, "broker": r.at.Broker, "VIP": net.JoinHostPort(host, strconv.Itoa(port-2)), "HTTP": r.at.HTTP,
		"controller": r.at.Controller, "gRPC": r.at.GRPC, "replication": resp.Ext.Value("masterHaAddress"),
	}
}

func (b *bench) invokeAs(user string, config *tls.Config, addr string, code int32) (*remoting.Command, error) {
	keys := access.Credentials{AccessKey: user, SecretKey: user + "-hush"}
	c := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Network: b.network, TLS: config, Sign: keys.Sign}})
	defer c.Close()
	return c.Invoke(b.t.Context(), addr, remoting.NewRequest(code, nil))
}

// shakeHands uses TLS 1.2, whose handshake fails if the server rejects the client.
func (b *bench) shakeHands(addr string, config *tls.Config) error {
	conn := b.dial(addr)
	defer conn.Close()
	config.MaxVersion = tls.VersionTLS12
	_, err := certs.Client(b.t.Context(), conn, addr, config)
	return err
}
