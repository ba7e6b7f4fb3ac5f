//go:build interop && linux

package shipper

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/gantrybin"
	"github.com/gantrymq/gantry/message"
)

// BenchmarkBatchCPU compares the CPU time that one server spends on the same batches over HTTP and over
// remoting. The two take turns, so that a busy machine slows both.
func BenchmarkBatchCPU(b *testing.B) {
	const anyPort, messagesPerTurn = "127.0.0.1:0", 16_000
	server := exec.Command(must(gantrybin.Build(b.TempDir())), "serve", "--json", "--data", b.TempDir(),
		"--listen", anyPort, "--namesrv-listen", anyPort, "--http", anyPort, "--http-messages", "--set", "flushDiskType=ASYNC_FLUSH")
	out := json.NewDecoder(must(server.StdoutPipe()))
	start(b, server)
	var ready struct{ NameServer, HTTP string }
	must(0, out.Decode(&ready))
	c := must(client.New(client.Options{NameServers: []string{ready.NameServer}, Timeout: time.Minute}))
	defer c.Close()
	producer := must(client.NewProducer(c, client.ProducerOptions{Group: "bench"}))

	for _, batch := range []struct{ count, size int }{{32, 1024}, {500, 1024}, {500, 200}} {
		line := `{"time":"2030-01-31T08:00:00Z","host":"web-7","level":"info","status":200,"message":"`
		line += strings.Repeat("x", batch.size-len(line)-2) + `"}`
		lines := []byte(strings.Repeat(line+"\n", batch.count))
		byHTTP := func() {
			resp := must(http.Post("http://"+ready.HTTP+"/topics/Logs/batch", "application/x-ndjson", bytes.NewReader(lines)))
			defer resp.Body.Close()
			if text := must(io.ReadAll(resp.Body)); resp.StatusCode != http.StatusOK {
				panic(string(text))
			}
		}
		var messages []*message.Message
		for range batch.count {
			messages = append(messages, &message.Message{Topic: "Logs", Body: []byte(line)})
		}
		byRemoting := func() { must(producer.SendBatch(b.Context(), messages)) }
		turn := func(send func()) time.Duration {
			before := bench.CPUTime(server.Process.Pid)
			for range messagesPerTurn / batch.count {
				send()
			}
			return bench.CPUTime(server.Process.Pid) - before
		}
		b.Run(fmt.Sprintf("%dx%dB", batch.count, batch.size), func(b *testing.B) {
			byHTTP() // it creates the topic
			var ofHTTP, ofRemoting time.Duration
			for b.Loop() {
				ofHTTP += turn(byHTTP)
				ofRemoting += turn(byRemoting)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(ofHTTP)/float64(b.N*messagesPerTurn), "http-ns/msg")
			b.ReportMetric(float64(ofRemoting)/float64(b.N*messagesPerTurn), "remoting-ns/msg")
			b.ReportMetric(float64(ofHTTP)/float64(ofRemoting), "ratio")
		})
	}
}
