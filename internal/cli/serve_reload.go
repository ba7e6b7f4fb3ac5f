package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/namesrv"
)

// A reloader keeps the files of a server process in force.
type reloader struct {
	hangups chan os.Signal
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// catchHangups keeps SIGHUP from ending the process. One that arrives during a long
// recovery is served after start. Call stop.
func catchHangups() *reloader {
	r := &reloader{hangups: make(chan os.Signal, 1), cancel: func() {}}
	signal.Notify(r.hangups, syscall.SIGHUP)
	return r
}

// start watches ACL files and certificates. At SIGHUP it reloads them and the settings.
func (r *reloader) start(ctx context.Context, o *serverOptions, reloadSettings func(context.Context) error) {
	ctx, r.cancel = context.WithCancel(ctx)
	r.running.Go(func() { o.access.Watch(ctx.Done()) })
	r.running.Go(func() { o.conns.certs.Watch(ctx, o.log) })
	r.running.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-r.hangups:
			}
			_, err := o.conns.certs.Reload()
			if err = errors.Join(err, o.access.Reload(), reloadSettings(ctx)); err != nil {
				o.log.Error("SIGHUP: an invalid file has changed nothing", "err", err)
			} else {
				o.log.Info("SIGHUP: reloaded")
			}
		}
	})
}

func (r *reloader) stop() {
	r.cancel()
	r.running.Wait()
	signal.Stop(r.hangups)
}

// reloadSettings applies the configuration file to both servers, or to neither.
func (s *servers) reloadSettings(ctx context.Context, o *serverOptions) error {
	n, b := s.names.Load(), s.broker.Load()
	if n != nil && b != nil {
		if err := checkNamesrvSettings(o.names); err != nil {
			return err
		}
	}
	if b != nil {
		if err := b.ReloadSettings(ctx); err != nil {
			return err
		}
	}
	if n != nil {
		return n.ReloadSettings()
	}
	return nil
}

func checkNamesrvSettings(o *namesrv.Options) error {
	if info, err := os.Stat(o.ConfigFile); err != nil || !info.Mode().IsRegular() {
		return nil // the broker reports a file that has gone
	}
	src, err := settings.Read(o.ConfigFile)
	if err != nil {
		return err
	}
	except := append([]string{"listenPort", "bindAddress"}, o.Overrides...)
	if err := src.Apply(settings.Target{NameServer: new(namesrv.Options)}, "", except...); err != nil {
		return fmt.Errorf("%s: %w", o.ConfigFile, err)
	}
	return nil
}
