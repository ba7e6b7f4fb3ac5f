//go:build interop

package bucket

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/interop/artifacts"
)

const version = "4.18"

// The bucket that Start creates, and the user who may read, write and list it.
const (
	Name      = "gantry"
	AccessKey = "GANTRYTESTKEY"
	SecretKey = "secret-of-the-test"
)

const identities = `{"identities": [
	{"name": "admin", "credentials": [{"accessKey": "admin", "secretKey": "admin-of-the-test"}], "actions": ["Admin"]},
	{"name": "gantry", "credentials": [{"accessKey": "` + AccessKey + `", "secretKey": "` + SecretKey + `"}], "actions": ["Read", "Write", "List"]}]}`

// Setenv gives the credentials to this process and to those that it starts. Call it in TestMain.
func Setenv() {
	os.Setenv("AWS_ACCESS_KEY_ID", AccessKey)
	os.Setenv("AWS_SECRET_ACCESS_KEY", SecretKey)
	os.Unsetenv("AWS_SESSION_TOKEN")
}

// An Endpoint is the address of a server or a proxy, such as http://127.0.0.1:8333.
type Endpoint string

// URL returns the location of a prefix in the bucket, as Gantry takes it.
func (e Endpoint) URL(prefix string) string {
	return "s3://" + Name + "/" + prefix + "?endpoint=" + string(e)
}

// Start starts SeaweedFS on 127.0.0.1 with an empty bucket. It ends with the test.
func Start(t testing.TB) Endpoint {
	t.Helper()
	weed, err := fetch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	// Another process may take a port between our choice and the server's start.
	for attempt := 1; ; attempt++ {
		endpoint, err := start(t, weed)
		if err == nil {
			return endpoint
		}
		if attempt == 3 || !strings.Contains(err.Error(), syscall.EADDRINUSE.Error()) {
			t.Fatal(err)
		}
	}
}

func fetch(ctx context.Context) (weed string, err error) {
	cache, err := artifacts.Cache()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "seaweedfs-"+version)
	return filepath.Join(dir, "conda", "bin", "weed"), artifacts.Made(dir, func(dir string) error {
		return artifacts.Run(ctx, "", "micromamba", "create", "-q", "-y", "-p", filepath.Join(dir, "conda"), "-c", "conda-forge", "seaweedfs="+version)
	})
}

func start(t testing.TB, weed string) (Endpoint, error) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "s3.json"), []byte(identities), 0o600); err != nil {
		return "", err
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return "", err
	}
	defer log.Close()
	args := []string{
		"-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=4096", "-volume.max=32", "-volume.minFreeSpace=100MiB", "-filer", "-filer.localSocket=filer.sock",
		"-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-s3.port.iceberg=0",
	}
	services := []string{"s3.port", "s3.port.grpc", "master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc"}
	ports, err := freePorts(len(services))
	if err != nil {
		return "", err
	}
	for i, service := range services {
		args = append(args, "-"+service+"="+ports[i])
	}
	cmd := exec.Command(weed, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	cmd.Env = []string{"HOME=" + dir} // it would make an administrator of AWS_ACCESS_KEY_ID
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	running, exited := context.WithCancel(context.Background())
	go func() {
		_ = cmd.Wait()
		exited()
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-running.Done()
	})
	address := "127.0.0.1:" + ports[0]
	if err := makeBucket(running, address); err != nil {
		text, _ := os.ReadFile(log.Name())
		return "", fmt.Errorf("SeaweedFS has not become ready: %w\n%s", err, artifacts.Tail(string(text)))
	}
	return Endpoint("http://" + address), nil
}

func freePorts(n int) (ports []string, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		ports = append(ports, strconv.Itoa(l.Addr().(*net.TCPAddr).Port))
	}
	return ports, nil
}

// makeBucket returns when the bucket exists and has taken a conditional write, which needs the
// volume server and the filer's locks.
func makeBucket(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	c, err := minio.New(address, &minio.Options{Creds: credentials.NewStaticV4("admin", "admin-of-the-test", ""), Region: "us-east-1", MaxRetries: 1})
	if err != nil {
		return err
	}
	var conditional minio.PutObjectOptions
	conditional.SetMatchETagExcept("*")
	for made := false; ; {
		if !made {
			err = c.MakeBucket(ctx, Name, minio.MakeBucketOptions{})
			made = err == nil || minio.ToErrorResponse(err).Code == minio.BucketAlreadyOwnedByYou
		}
		if made {
			_, err = c.PutObject(ctx, Name, ".ready", strings.NewReader("ready"), 5, conditional)
		}
		if minio.ToErrorResponse(err).Code == minio.PreconditionFailed {
			return nil
		}
		if err == nil || !base.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}
