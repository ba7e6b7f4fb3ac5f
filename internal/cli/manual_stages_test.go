package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects/s3/s3test"
	"github.com/gantrymq/gantry/internal/testkit/manual"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// stages prepares the pages that need something else than openShop. An entry for a section of a page
// means that the reader begins again there, on a new machine.
var stages = map[string]func(r *pageReader){
	"deploy/security.md":                  func(r *pageReader) { saveSecrets(r.t) },
	"develop/retries.md":                  stageDeadLetters,
	"operate/archive.md":                  stageArchive,
	"operate/backup.md":                   stageBackup,
	"deploy/networking.md#Behind a proxy": func(r *pageReader) { r.do("gantry namesrv --data names --listen 10.0.0.10:9876 --no-auth") },
	"operate/archive.md#Set up an S3 bucket or a shared directory":         stageBucket,
	"operate/archive.md#An archived object is missing or corrupt":          stageArchivedTopic,
	"reference/commands.md#Contexts":                                       stageContexts,
	"deploy/custom-clusters.md#Switch the master or check the in-sync set": stageControlledGroup,
	"operate/scaling.md#Remove a broker (scale in, decommission)":          stageDrain,
	"develop/ordering.md": func(r *pageReader) {
		r.do("gantry serve") // the page creates the group billing itself
		r.before["gantry lag"] = func() { r.do("gantry receive Payments --pop --group billing --from-earliest -n 1") }
	},
	"develop/priority-and-lite-topics.md": func(r *pageReader) {
		rewrite(r.t, "broker.conf", r.printedSettings())
		r.openShop("--config broker.conf")
	},
	"operate/finding-messages.md":                                                stageMessages,
	"operate/monitoring.md":                                                      stageMonitoring,
	"deploy/networking.md#The relay: one port for all brokers":                   func(r *pageReader) { r.placeholders = []string{"mq.example.com", "10.0.0.1"} },
	"migrate/from-rocketmq.md":                                                   stageJavaBrokers,
	"troubleshoot/disk-and-corruption.md":                                        stageFullDisk,
	"troubleshoot/disk-and-corruption.md#Repair a corrupt store":                 stageDamage,
	"deploy/custom-clusters.md#Set up master-slave replication with two brokers": func(r *pageReader) { r.do("gantry namesrv --data names --listen 10.0.0.9:9876 --no-auth") },
	"operate/scaling.md#Keep the number of queues fixed with a static topic": func(r *pageReader) {
		r.openShopWithSecondBroker()
		r.before["gantry admin remapping"] = func() { time.Sleep(time.Minute) }
	},
	"operate/retention.md#Undo an accidental deletion or purge":          stageUndo,
	"operate/finding-messages.md#Search the commit log without a broker": stageTools,
	"operate/console.md#Read the console's data as JSON":                 func(r *pageReader) { r.openShop("--http 127.0.0.1:8080") },
}

// openShop starts a server whose topic Orders has a message that the group billing has consumed.
// It returns the id of that message.
func (r *pageReader) openShop(flags ...string) (id string) {
	sent := r.do("gantry serve "+strings.Join(flags, " "), "gantry send Orders --key order-4711 --tag paid --body 'one bicycle'")
	r.do("gantry receive Orders --group billing --from-earliest -n 1")
	return regexp.MustCompile(`id (\w+)`).FindStringSubmatch(sent)[1]
}

func (r *pageReader) openShopWithSecondBroker() {
	r.openShop()
	r.do("gantry broker --data second --listen 127.0.0.1:10921 --namesrv 127.0.0.1:9876 --set brokerName=broker-b")
}

func stageDeadLetters(r *pageReader) {
	r.openShop()
	r.before["gantry deadletter list"] = func() {
		r.do("gantry send %DLQ%billing --body 'two helmets' --property RETRY_TOPIC=Orders")
	}
}

func stageMessages(r *pageReader) {
	r.placeholders = []string{" ID ", " " + r.openShop() + " "}
}

func stageMonitoring(r *pageReader) {
	r.before["gantry doctor -g"] = func() { r.do("gantry group create billing") }
	r.before["gantry user create"] = func() {
		rewrite(r.t, "closed.conf", usersConf+innerConf)
		saveSecrets(r.t)
		r.do("gantry serve --config closed.conf", "export GANTRY_ACCESS_KEY=root GANTRY_SECRET_KEY=root-hush")
	}
}

func stageArchive(r *pageReader) {
	r.openShop("--listen 0.0.0.0:10911 --advertise 10.0.0.1 --no-auth")
}

func stageArchivedTopic(r *pageReader) {
	stageArchive(r)
	r.do("gantry topic update Orders --retention 1y")
}

func stageUndo(r *pageReader) {
	r.openShop()
	r.do("gantry topic delete Orders")
}

func stageBackup(r *pageReader) {
	rewrite(r.t, "broker.conf", r.printedSettings())
	r.openShop("--config broker.conf --set backupIntervalMillis=60000")
	time.Sleep(12 * time.Minute)
}

func stageBucket(r *pageReader) {
	s3test.Setenv(r.t)
	bucket := s3test.New(s3test.Amazon)
	r.network = s3test.Serve(r.t, bucket)
	r.placeholders = []string{"s3://messages/archive?region=eu-west-1", bucket.URL()}
}

// The certificate of the tests is for 127.0.0.1, so the second cluster has that address and other ports.
func stageContexts(r *pageReader) {
	r.openShop()
	saveSecrets(r.t)
	rewrite(r.t, "closed.conf", usersConf+innerConf)
	const secure, names = " --config closed.conf --tls-cert server.pem --tls-key server.key --tls-ca ca.pem", "127.0.0.1:9901;127.0.0.1:9902"
	r.do(
		"gantry namesrv --data names1 --listen 127.0.0.1:9901"+secure,
		"gantry namesrv --data names2 --listen 127.0.0.1:9902"+secure,
		"gantry broker --data prod --listen 127.0.0.1:10921 --namesrv "+names+secure,
	)
	r.placeholders = []string{"10.0.0.1:9876;10.0.0.2:9876", names}
	r.before["gantry context add prod"] = func() { r.t.Setenv(secretKeyEnv, "root-hush") }
}

func stageControlledGroup(r *pageReader) {
	r.do("gantry namesrv --data names --listen 0.0.0.0:9876 --no-auth", "gantry controller --data controller --listen 10.0.0.1:9878 --no-auth")
	for n := 1; n <= 3; n++ {
		r.do(fmt.Sprintf("gantry broker --data broker%d --listen 10.0.0.%[1]d:10911 --no-auth --namesrv 127.0.0.1:9876"+
			" --set enableControllerMode=true --set controllerAddr=10.0.0.1:9878 --set minInSyncReplicas=2", n))
	}
	time.Sleep(10 * time.Second)
}

// This group needs the ports of the one that stageControlledGroup starts for the rest of the page.
func TestManualControllersWithoutAClone(t *testing.T) {
	tier.Full(t, "starts five servers")
	blocks := manual.Read(t, "deploy/custom-clusters.md#Try it without a clone")
	inBubble(t, func(t *testing.T) {
		r := newPageReader(t, blocks)
		r.follow()
		time.Sleep(10 * time.Second)
		if status := r.do("gantry cluster status"); strings.Count(status, " master ") != 1 || strings.Count(status, " slave ") != 2 {
			t.Errorf("the status is\n%s", status)
		}
	})
}

func stageDrain(r *pageReader) {
	r.openShopWithSecondBroker()
	r.do("gantry cluster spread broker-b")
	r.before["gantry cluster retire"] = func() { r.servers[1].stop() }
}

// A Gantry broker stands in for the running cluster. The directories are Java's.
func stageJavaBrokers(r *pageReader) {
	r.do("gantry namesrv --data names --listen 0.0.0.0:9876 --no-auth", "gantry broker --data running --listen 10.0.0.2:10921 --no-auth --namesrv 10.0.0.1:9876")
	r.do("gantry topic create Orders")
	rewrite(r.t, "gantry-a.conf", "brokerName=gantry-a\nnamesrvAddr=10.0.0.1:9876\n")
	r.unpackStore("store", "4.9.4-broker-dir")
	rewrite(r.t, "broker.conf", plainConf)
	// This command makes the path absolute, and the stores are in the root of a file system in memory.
	r.placeholders = []string{"can-move store", "can-move /store"}
	r.before["gantry store verify"] = func() {
		r.servers[1].stop()
		r.servers[2].stop()
	}
	r.before["gantry store convert"] = func() {
		r.servers[3].stop()
		if err := r.fs.Rename("store", "taken-over"); err != nil {
			r.t.Fatal(err)
		}
		r.unpackStore("store", "takeover/4.9.4-dledger")
		rewrite(r.t, "broker.conf", dledgerConf)
		rewrite(r.t, "gantry.conf", plainConf)
	}
}

// "store info --live" takes the sizes of topics from the files of the queues, which the broker writes later.
func stageFullDisk(r *pageReader) {
	r.openShop()
	time.Sleep(2 * time.Minute)
}

func stageDamage(r *pageReader) {
	r.openShop()
	r.stopServers()
	r.unpackStore("broker", "5.4.0-crash-middle")
	r.exits["gantry store verify broker"] = exitFound
	r.exits["gantry store repair"] = exitFound
}

func stageTools(r *pageReader) {
	const archived = "--set archiveLocation=/mnt/archive"
	r.openShop(archived)
	// A purge first archives what is only in the log.
	r.do("gantry topic update Orders --retention 1y", "gantry topic purge Orders", "gantry admin restoreTopic -t Orders")
	r.stopServers()
	r.unpackStore("master", "5.4.0-basic-clean")
	r.unpackStore("slave", "5.4.0-basic-clean")
	r.before["gantry store import --namesrv"] = func() { r.do("gantry serve " + archived) }
}
