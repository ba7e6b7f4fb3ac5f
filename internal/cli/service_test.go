package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/manual"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// systemd starts a service in the root directory, and not in the one with its files.
func TestServiceOfThreeMachinesStartsAsPrinted(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	unit, err := os.ReadFile("../../deploy/gantry.service")
	if err != nil {
		t.Fatal(err)
	}
	etc := t.TempDir()
	for _, b := range manual.Read(t, "deploy/production.md#Configure the service") {
		rewrite(t, filepath.Join(etc, b.File), b.Text)
	}
	rewrite(t, filepath.Join(etc, "root.password"), "rootsecret")
	rewrite(t, filepath.Join(etc, "servers.password"), "serverssecret")
	environment, err := os.ReadFile(filepath.Join(etc, "gantry.env"))
	if err != nil {
		t.Fatal(err)
	}
	cert, key := writeCertificate(t)
	filled := strings.NewReplacer(
		"\\\n", "", "@GROUP@", "broker-a", "@PLACE@", "", "mq1.example.com,mq2.example.com,mq3.example.com", threeHosts,
		"/etc/gantry/server.pem", cert, "/etc/gantry/ca.pem", cert, "/etc/gantry/server.key", key, "/etc/gantry", etc,
	).Replace(string(environment))
	for line := range strings.Lines(filled) {
		name, value, _ := strings.Cut(line, "=")
		t.Setenv(name, strings.Trim(value, "\"\n"))
	}
	command := os.ExpandEnv(string(regexp.MustCompile(`(?m)^ExecStart=gantry (.*)$`).FindSubmatch(unit)[1]))
	if !strings.Contains(command, "--cluster "+threeHosts) {
		t.Fatalf("the page prints no OPTIONS for the cluster: %q", command)
	}

	t.Chdir(t.TempDir())
	inRack(t, func(t *testing.T, s *rack) {
		for _, m := range s.three {
			m.launch(strings.Fields(strings.ReplaceAll(command, "@HOST@", m.ip))...)
		}
		for _, m := range s.three {
			m.awaitReady()
		}
	})
}
