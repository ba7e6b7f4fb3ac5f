//go:build interop

package chart

import (
	"strings"
	"testing"
)

func TestFirstInstallHasUsers(t *testing.T) {
	const secret, closed = `kind: Secret\nmetadata:\s+name: gantry-passwords\n`, `authenticationEnabled=true\n`
	wantCounts(t, "{}", map[string]int{
		secret: 1, closed: 1, `\n  (root|servers|metrics): \S{44}`: 3, `secretName: "gantry-passwords"`: 1, "resource-policy: keep": 1, "immutable: true": 1,
		`argocd.argoproj.io/sync-options: Prune=false\n`: 1, `kustomize.toolkit.fluxcd.io/prune: disabled\n`: 1,
	})
	wantCounts(t, "{mode: replicated, auth: {users: [{name: worker}]}, external: {grpc: {enabled: true}}, metrics: {serviceMonitor: {enabled: true}}}", map[string]int{
		secret: 1, closed: 8, `\n  worker: \S{44}`: 1, "passwordFile: /etc/gantry/passwords/worker": 1, `password: {name: "gantry-passwords", key: metrics}`: 1,
	})
	wantCounts(t, "auth: {secretName: words}", map[string]int{"kind: Secret": 0, closed: 1, `secretName: "words"`: 1})
	for _, open := range []string{"auth: {enabled: false}", "external: {withoutAuth: true}"} {
		wantCounts(t, open, map[string]int{"kind: Secret": 0, closed: 0, "passwords": 0})
	}
	first, _ := render(t, "", "{}")
	second, _ := render(t, "", "{}")
	if a, b := passwordsIn(first), passwordsIn(second); a["root"] == b["root"] || a["root"] == a["servers"] {
		t.Errorf("the passwords are %v and %v", a, b)
	}
	for values, want := range map[string]string{
		"auth: {enabled: false, secretName: words}":  "contradicts",
		"auth: {enabled: false, users: [{name: u}]}": "auth.users needs access control",
		sitesWith("secretName: words", ""):           "the same passwords",
	} {
		if out, ok := render(t, "", values); ok || !strings.Contains(out, want) {
			t.Errorf("%s: want %s, got %.300s", values, want, out)
		}
	}
}

func TestUpgradeKeepsThePasswords(t *testing.T) {
	installed, _ := render(t, "", "{}")
	out, ok := render(t, startCluster(t, installed, nil), "auth: {users: [{name: worker}]}")
	before, after := passwordsIn(installed), passwordsIn(out)
	if !ok || len(before) != 3 || after["worker"] == "" || strings.Contains(out, "immutable") {
		t.Fatal(out)
	}
	for user, password := range before {
		if after[user] != password {
			t.Errorf("the password of %s has changed", user)
		}
	}
}

func TestOpenReleaseChoosesBeforeItUpgrades(t *testing.T) {
	const open, given = "auth: {enabled: false}", "auth: {secretName: words}"
	for _, c := range []struct {
		from, to, refusal string
		hasUsers          bool
	}{
		{open, "{}", "Choose before you upgrade", false},
		{open, open, "", false},
		{open, "external: {withoutAuth: true}", "", false},
		{open, "auth: {enabled: true}", "", true},
		{open, given, "", true},
		{given, given, "", true},
		{given, "{}", "would lock its servers out", false},
		{given, "auth: {enabled: true}", "would lock its servers out", false},
	} {
		installed, _ := render(t, "", c.from)
		out, ok := render(t, startCluster(t, installed, nil), c.to)
		if ok != (c.refusal == "") || !strings.Contains(out, c.refusal) || strings.Contains(out, "authenticationEnabled=true") != c.hasUsers {
			t.Errorf("%+v: %.500s", c, out)
		}
	}
}
