//go:build interop

package containers

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func (c *cluster) testBackup(t *testing.T) {
	const values = smallValues + `
broker:
  settings: {archiveLocation: /shared/archive, backupLocation: /shared/backup/broker-a}
  extraVolumes: [{name: shared, persistentVolumeClaim: {claimName: gantry-shared}}]
  extraVolumeMounts: [{name: shared, mountPath: /shared}]
`
	r := c.newRelease(t, "backup")
	c.addVolume(t, "shared", "shared", "ReadWriteMany")
	r.create(t, r.path("persistentvolumeclaims"), object{"metadata": object{"name": "gantry-shared"}, "spec": object{
		"storageClassName": "shared", "accessModes": []string{"ReadWriteMany"}, "resources": object{"requests": object{"storage": "1Gi"}},
	}})
	l := ledger{gantry: r.startClient()}
	r.mustInstall(values)
	r.awaitInSync(3)
	l.send(t)
	r.awaitBackup(&l, "broker-a")

	// The location has no {group}. The first group continues its backup, and the second gets one.
	if notes := r.mustInstall(values, "broker.groups=2"); strings.Contains(notes, "backup location") {
		t.Errorf("a location has changed: %s", notes)
	}
	l.gantry.prints(t, "admin topicRoute -t Orders -l", `\b0=`, 2)
	for _, group := range []string{"broker-a", "broker-b"} {
		l.sendTo(t, group)
	}
	r.awaitBackup(&l, "broker-a", "broker-a/broker-b")

	steps := manualScripts(t, "deploy/kubernetes.md#Restore a group", 6)
	r.shell(steps[0])
	eventually(t, func() error {
		_, err := r.tryShell(steps[1])
		return err
	})
	t.Log(r.shell(steps[2]))
	if notes := r.shell(steps[3]); !strings.Contains(notes, "location of broker-a changes from /shared/backup/broker-a to /shared/backup/broker-a-2") {
		t.Errorf("the new location is not announced: %s", notes)
	}
	eventually(t, func() error {
		out, err := r.tryShell(steps[4])
		if err == nil && !regexp.MustCompile(`broker-a +\d+ +\d+ +[1-9]`).MatchString(out) {
			return fmt.Errorf("broker-a has no message:\n%s", out)
		}
		return err
	})
	r.shell(steps[5])
	l.sendTo(t, "broker-a")
	r.awaitBackup(&l, "broker-a-2", "broker-a/broker-b")

	// The last group is removed once its messages are consumed.
	l.gantry.prints(t, "admin updateBrokerConfig -k brokerPermission -v 4 -b "+r.masterOf(l.gantry, "broker-b"), "success", 1)
	l.receiveAll(t)
	r.shell("helm upgrade gantry deploy/chart --reuse-values --wait --set broker.groups=1")
	r.awaitEndpoints("gantry", "tcp-grpc", 3)
	l.sent = nil
	l.send(t)
	l.receiveAll(t)
}

// masterOf returns the address of a group's master.
func (r *release) masterOf(gantry command, group string) string {
	row := regexp.MustCompile(`\b0=(gantry-` + group + `-[^,}]+)`)
	return row.FindStringSubmatch(gantry.prints(r.t, "admin topicRoute -t Orders -l", row.String(), 1))[1]
}

// awaitBackup waits until these locations below /shared/backup can be restored, and together have
// all confirmed messages.
func (r *release) awaitBackup(l *ledger, locations ...string) {
	r.t.Helper()
	eventually(r.t, func() error {
		var messages string
		for _, location := range locations {
			restored := filepath.Join(r.t.TempDir(), "restored")
			_, err := try(gantryBinary(), "store", "restore", r.cluster.volumeDir("shared")+"/backup/"+location, "--out", restored)
			if err != nil {
				return err
			}
			log, err := os.ReadFile(restored + "/commitlog/00000000000000000000")
			if err := errors.Join(err, os.RemoveAll(restored)); err != nil {
				return err // the first copy may be from before the first message
			}
			messages += string(log)
		}
		if body, ok := l.missingFrom(messages); ok {
			return fmt.Errorf("%s is in none of the back-ups %v", body, locations)
		}
		return nil
	})
}
