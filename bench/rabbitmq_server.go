package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
)

const rabbitTool = "rabbitmq-4.2.5"

// erlangPortMapper lets Erlang's nodes find each other. RabbitMQ would otherwise start one that outlives it.
var erlangPortMapper = server{func(ctx context.Context, r *runner, _ string, _ setup) (*exec.Cmd, error) {
	return exec.CommandContext(ctx, r.tool(rabbitTool+"/bin/epmd")), nil
}, listens(brokerHost + ":4369")}

func rabbitNode(i int) string { return fmt.Sprint("rabbit", i, "@localhost") }

// rabbitMember joins the members before it. A quorum queue always syncs, so no setting says so.
func rabbitMember(i int) server {
	command := func(ctx context.Context, r *runner, dir string, _ setup) (*exec.Cmd, error) {
		text := fmt.Sprintf("listeners.tcp.default = %s\nlog.console = true\nlog.console.level = warning\nlog.file = false\n", memberAddr(i, 0))
		for other := range i + 1 {
			text += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s\n", other+1, rabbitNode(other))
		}
		conf, plugins := filepath.Join(dir, "rabbitmq.conf"), filepath.Join(dir, "plugins")
		// With RABBITMQ_ALLOW_INPUT the script becomes the server, whose process can then be measured and killed.
		cmd := exec.CommandContext(ctx, r.tool(rabbitTool+"/lib/rabbitmq/sbin/rabbitmq-server"), "-noinput")
		cmd.Dir = dir
		cmd.Env = []string{
			"RABBITMQ_ALLOW_INPUT=true", "PATH=" + r.tool(rabbitTool+"/bin") + ":/usr/bin:/bin", "HOME=" + r.dir, "LANG=C.UTF-8",
			"RABBITMQ_NODENAME=" + rabbitNode(i), fmt.Sprint("RABBITMQ_DIST_PORT=", 25672+i),
			"RABBITMQ_CONFIG_FILE=" + conf, "RABBITMQ_ENABLED_PLUGINS_FILE=" + plugins,
			"RABBITMQ_MNESIA_BASE=" + filepath.Join(dir, "store"), "RABBITMQ_LOG_BASE=" + dir,
		}
		return cmd, errors.Join(writeFile(conf, []byte(text)), writeFile(plugins, []byte("[].\n")))
	}
	return server{command, listens(memberAddr(i, 0))}
}
