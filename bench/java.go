package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

const (
	// javaName and a version name RocketMQ in the steps that give it a fixed warm-up.
	javaName = "Java "

	javaNameServer = "127.0.0.1:9876" // free, since bench/run makes a new network

	// The long waits keep the broker from rejecting sends under load.
	javaBrokerConf = "brokerName=broker-a\nbrokerIP1=127.0.0.1\nwaitTimeMillsInSendQueue=60000\nosPageCacheBusyTimeOutMills=60000\n"
)

var javaVersion = sync.OnceValue(func() string {
	out, _ := exec.Command("java", "--version").Output()
	if f := strings.Fields(string(out)); len(f) > 1 {
		return f[0] + " " + f[1]
	}
	return "no Java"
})

// java returns the command of a JVM with the classes and jars of some tools. It writes into the
// step's directory only. RocketMQ logs nothing after silenceJava.
func (r *runner) java(ctx context.Context, tools, heap string, args ...string) *exec.Cmd {
	var classes []string
	for tool := range strings.FieldsSeq(tools) {
		classes = append(classes, r.tool(tool), r.tool(tool)+"/lib/*")
	}
	logging := filepath.Join(r.dir, "logback.xml")
	options := []string{
		"-Xms" + heap, "-Xmx" + heap, "-XX:+UseG1GC", "-XX:+AlwaysPreTouch", "-XX:-UsePerfData", "-cp", strings.Join(classes, ":"),
		"-XX:-UseDynamicNumberOfCompilerThreads", // compilerTime would lose the time of a thread that ends
		// Without these, some versions of Netty take slower paths.
		"--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow",
		"-Duser.home=" + r.dir, "-Djava.io.tmpdir=" + r.dir, "-Drocketmq.home.dir=" + r.dir,
		"-Dlogback.configurationFile=" + logging, "-Drmq.logback.configurationFile=" + logging,
	}
	for _, pkg := range []string{"java.nio", "sun.nio.ch", "jdk.internal.ref", "java.lang"} {
		options = append(options, "--add-opens=java.base/"+pkg+"=ALL-UNNAMED")
	}
	return exec.CommandContext(ctx, "java", append(options, args...)...)
}

func (r *runner) silenceJava() error {
	return writeFile(filepath.Join(r.dir, "logback.xml"), []byte(`<configuration><root level="OFF"/></configuration>`))
}

func javaStore(version, modes string) action {
	return func(ctx context.Context, r *runner) error {
		if err := r.silenceJava(); err != nil {
			return err
		}
		const heapAndWarmUp = 1536 << 20
		return r.peerCases(ctx, modes, int64(r.scaled(heapAndWarmUp)), func(c bench.Case, dir string) error {
			warmUp := 300_000
			if c.Sync {
				warmUp = 100_000
			}
			return r.measure(r.java(ctx, "java-"+version, "1g", "StoreBench", dir), javaName+version, c.Mode,
				fmt.Sprint("StoreBench ", r.scaled(warmUp), c.Messages, c.Size, c.Sync, c.Writers, c.For.Milliseconds(), c.Queries))
		})
	}
}

func javaBroker(version string, loads ...[]load) action {
	return func(ctx context.Context, r *runner) error {
		conf := filepath.Join(r.dir, "broker.conf")
		if err := errors.Join(r.silenceJava(), writeFile(conf, []byte(javaBrokerConf+"namesrvAddr="+javaNameServer+"\n"))); err != nil {
			return err
		}
		names := r.java(ctx, "java-"+version, "256m", "org.apache.rocketmq.namesrv.NamesrvStartup")
		broker := r.java(ctx, "java-"+version, "2g", "org.apache.rocketmq.broker.BrokerStartup", "-c", conf)
		return withJavaServer(names, func() error {
			return withJavaServer(broker, func() error {
				if err := r.awaitJavaRoute(ctx); err != nil {
					return err
				}
				return r.loadBroker(ctx, javaName+version, bench.Server{NameServer: javaNameServer, PID: broker.Process.Pid}, slices.Concat(loads...))
			})
		})
	}
}

// awaitJavaRoute waits until the broker has registered. It says that it is ready also if that has failed.
func (r *runner) awaitJavaRoute(ctx context.Context) error {
	for began := time.Now(); ; time.Sleep(time.Second) {
		out, err := exec.CommandContext(ctx, r.gantry, "admin", "topicRoute", "-n", javaNameServer, "-t", "TBW102").CombinedOutput()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || time.Since(began) > time.Minute {
			return fmt.Errorf("the Java broker has not registered: %w: %s", err, out)
		}
	}
}

// withJavaServer runs f once the server says that it is ready, and then kills it.
func withJavaServer(cmd *exec.Cmd, f func() error) error {
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	defer cmd.Wait()
	defer cmd.Process.Kill()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.Contains(lines.Text(), "boot success") {
			go io.Copy(io.Discard, out) // ends with the server
			return f()
		}
	}
	return errors.New("a Java server ended before it was ready")
}
