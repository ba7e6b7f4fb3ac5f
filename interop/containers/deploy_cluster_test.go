//go:build interop

package containers

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

const (
	nodeName = "node"
	// nodeIP is the address of the node, and the pods' gateway and DNS server.
	nodeIP     = "10.89.77.1"
	podNetwork = "10.89.77.0/24"
	podBridge  = "pods"
	pauseImage = "localhost/pause:test"
	// volumes is the number of volumes in the default class. A released one is not used again.
	volumes = 96
)

// A cluster is Kubernetes with one node: a control plane, the scheduler, the kubelet, containerd,
// the bridge plug-in, kube-proxy and CoreDNS. The tests share the node's network, so they reach
// pods, Services and node ports.
type cluster struct {
	*controlPlane
	dir string
}

func startCluster(t *testing.T) *cluster {
	dir, err := os.MkdirTemp(engineDir, "node") // t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{startControlPlane(t), dir}
	// Without an address of its own, a bridge takes that of one of its ports, which come and go.
	must(t, "ip", "link", "add", podBridge, "address", "02:00:00:00:00:01", "up", "type", "bridge")
	t.Cleanup(func() { must(t, "ip", "link", "delete", podBridge) })
	must(t, "ip", "address", "add", nodeIP+"/24", "dev", podBridge)
	must(t, "ip", "route", "add", serviceNetwork, "dev", podBridge)
	writeIn(t, "/proc/sys/net/ipv4", "ip_forward", "1") // of the tests' network; pods reach Services through the node
	c.saveImages(t)
	c.startNode(t)

	startKubernetesProgram(t, "kube-scheduler", "--kubeconfig", c.config, "--leader-elect=false", "--secure-port=0")
	// The limit of tracked connections is the whole machine's, so kube-proxy leaves it alone.
	t.Cleanup(func() { must(t, kubernetesProgram("kube-proxy"), "--cleanup") })
	startKubernetesProgram(t, "kube-proxy", "--kubeconfig", c.config, "--hostname-override", nodeName, "--cluster-cidr", podNetwork,
		"--conntrack-max-per-core=0", "--oom-score-adj=0")
	// Answers are cached for 30 s, as in most clusters. So a new pod's name leads to its old address for a while.
	startKubernetesProgram(t, "coredns", "-conf", writeIn(t, dir, "Corefile", fmt.Sprintf(`.:53 {
		bind %s
		cache 30
		kubernetes cluster.local {
			kubeconfig %s test
			ttl 30
		}
	}`, nodeIP, c.config)))

	c.create(t, "/apis/storage.k8s.io/v1/storageclasses", object{
		"metadata":    object{"name": "plain", "annotations": object{"storageclass.kubernetes.io/is-default-class": "true"}},
		"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
	})
	for i := range volumes {
		c.addVolume(t, fmt.Sprint("plain-", i), "plain", "ReadWriteOnce")
	}
	eventually(t, func() error {
		_, err := c.try("kubectl", "wait", "--for=condition=Ready", "--timeout=10s", "node/"+nodeName)
		return err
	})
	return c
}

// saveImages writes the archive that the node imports, since it can pull nothing. A pod's sandbox
// needs an image too, with a program that only waits.
func (c *cluster) saveImages(t *testing.T) {
	archive := filepath.Join(c.dir, "pause.tar")
	must(t, "tar", "--create", "--dereference", "--file", archive, "--directory=/usr/bin", "catatonit")
	must(t, "podman", "import", `--change=ENTRYPOINT ["/catatonit", "-P"]`, archive, pauseImage)
	must(t, "podman", "save", "--multi-image-archive", "--output", filepath.Join(c.dir, "images.tar"), image, pauseImage)
}

// startNode configures containerd and the kubelet, and calls runNode in new namespaces.
func (c *cluster) startNode(t *testing.T) {
	var files syscall.Rlimit
	groups, err := nodeCgroups(c.dir)
	if err := errors.Join(err, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files), os.Mkdir(c.dir+"/cni", 0o755)); err != nil {
		t.Fatal(err)
	}
	writeIn(t, c.dir, "cni/pods.conflist", fmt.Sprintf(`{"name": "pods", "cniVersion": "1.0.0", "plugins": [{
		"type": "bridge", "bridge": %q, "hairpinMode": true,
		"ipam": {"type": "host-local", "subnet": %q, "gateway": %q, "routes": [{"dst": "0.0.0.0/0"}]}}]}`, podBridge, podNetwork, nodeIP))
	// Neither program may ask for more than this process has, which may be in a container itself.
	writeIn(t, c.dir, "containerd.toml", fmt.Sprintf(`version = 2
		grpc.address = "%[1]s/containerd.sock"
		[plugins."io.containerd.internal.v1.opt"]
		path = "%[1]s/opt"
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = %[2]q
		cni.conf_dir = "%[1]s/cni"
		cni.bin_dir = "/usr/lib/cni"
		disable_apparmor = true
		disable_hugetlb_controller = true
		restrict_oom_score_adj = true`, c.dir, pauseImage))
	writeIn(t, c.dir, "kubelet.yaml", fmt.Sprintf(`---
{kind: KubeletConfiguration, apiVersion: kubelet.config.k8s.io/v1beta1,
 containerRuntimeEndpoint: "unix://%[1]s/containerd.sock", volumePluginDir: "%[1]s/plugins",
 authentication: {webhook: {enabled: false}, anonymous: {enabled: true}}, authorization: {mode: AlwaysAllow},
 clusterDomain: cluster.local, clusterDNS: [%[2]s], resolvConf: "",
 protectKernelDefaults: true, failSwapOn: false, oomScoreAdj: 0, maxOpenFiles: %[3]d,
 evictionHard: {nodefs.available: 1Mi}, imageGCHighThresholdPercent: 100, localStorageCapacityIsolation: false}`, c.dir, nodeIP, files.Max))

	t.Cleanup(func() {
		for _, g := range groups {
			eventually(t, func() error { return removeCgroup(g.dir) })
		}
	})
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), nodeVariable+"="+c.dir, "KUBECONFIG="+c.config)
	// With Unshareflags, Go also makes the mounts private.
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC, Unshareflags: syscall.CLONE_NEWNS}
	c.mountSmallDisks(t) // the node sees only the mounts that exist when it starts
	startProgram(t, cmd)
}

// removeCgroup removes a group and those below it. It fails while they have processes.
func removeCgroup(dir string) error {
	var dirs []string
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			dirs = append(dirs, name)
		}
		return nil // the node may have failed before it created the group
	})
	for _, name := range slices.Backward(dirs) {
		err = errors.Join(err, os.Remove(name))
	}
	return err
}

func (c *cluster) volumeDir(name string) string { return filepath.Join(c.dir, "volumes", name) }

// addVolume offers a directory as a local volume.
func (c *cluster) addVolume(t *testing.T, name, class, accessMode string) {
	if err := os.MkdirAll(c.volumeDir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	onNode := object{"matchExpressions": []object{{"key": "kubernetes.io/hostname", "operator": "In", "values": []string{nodeName}}}}
	c.create(t, "/api/v1/persistentvolumes", object{"metadata": object{"name": name}, "spec": object{
		"storageClassName": class, "accessModes": []string{accessMode}, "capacity": object{"storage": "20Gi"},
		"local": object{"path": c.volumeDir(name)}, "nodeAffinity": object{"required": object{"nodeSelectorTerms": []object{onNode}}},
	}})
}

// smallDisks are the volumes of the class "small". Each has a file system of its own, which a test can fill.
var smallDisks = []string{"small-0", "small-1", "small-2"}

func (c *cluster) mountSmallDisks(t *testing.T) {
	for _, name := range smallDisks {
		c.addVolume(t, name, "small", "ReadWriteOnce")
		file := filepath.Join(c.dir, name+".ext4")
		must(t, "mkfs.ext4", "-q", "-m0", file, "2G")
		must(t, "mount", "-o", "loop", file, c.volumeDir(name))
		t.Cleanup(func() { must(t, "umount", c.volumeDir(name)) })
	}
}
