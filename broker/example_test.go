package broker_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/remoting"
)

// A broker starts from a broker.conf, and writes a changed setting back into it.
func ExampleOptions_Load() {
	dir, err := os.MkdirTemp("", "gantry")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "broker.conf")
	err = os.WriteFile(file, []byte(`# Orders
brokerName = broker-b
listenPort = 0
fileReservedTime = 48
mappedFileSizeCommitLog = 1048576
`), 0o600)
	if err != nil {
		log.Fatal(err)
	}

	opts := broker.Options{Dir: filepath.Join(dir, "store")}
	notes, err := opts.Load(file)
	if err != nil {
		log.Fatal(err)
	}
	for _, note := range notes {
		log.Print(note)
	}
	ctx := context.Background()
	b, err := broker.Start(ctx, opts)
	if err != nil {
		log.Fatal(err)
	}
	defer b.Shutdown(ctx)

	if err := b.UpdateSettings(ctx, remoting.Fields{{Name: "fileReservedTime", Value: "24"}}); err != nil {
		log.Fatal(err)
	}
	text, _ := os.ReadFile(file)
	fmt.Printf("%s", text)
	// Output:
	// # Orders
	// brokerName = broker-b
	// listenPort = 0
	// fileReservedTime = 24
	// mappedFileSizeCommitLog = 1048576
}
