package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/gantrymq/gantry/internal/cluster/controller"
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

// reloadSettings applies the configuration file to all servers, or to none.
func (s *servers) reloadSettings(ctx context.Context, o *serverOptions) (err error) {
	if o.names != nil { // only a name server has others beside it
		err = checkBesideBroker(o.names, o.controller != nil)
	}
	if b := s.broker.Load(); b != nil && err == nil {
		err = b.ReloadSettings(ctx)
	}
	if n := s.names.Load(); n != nil && err == nil {
		err = n.ReloadSettings()
	}
	if c := s.controller.Load(); c != nil && err == nil {
		err = c.ReloadSettings()
	}
	return err
}

// checkBesideBroker validates the lines of the servers that are reloaded after the broker.
func checkBesideBroker(o *namesrv.Options, withController bool) error {
	if info, err := os.Stat(o.ConfigFile); err != nil || !info.Mode().IsRegular() {
		return nil // the reload reports a file that has gone
	}
	src, err := settings.Read(o.ConfigFile)
	if err != nil {
		return err
	}
	except := append([]string{"listenPort", "bindAddress"}, o.Overrides...)
	scratch := settings.Target{NameServer: new(namesrv.Options)}
	if withController {
		scratch.Controller = new(controller.Options)
	}
	if err := src.Apply(scratch, "", except...); err != nil {
		return fmt.Errorf("%s: %w", o.ConfigFile, err)
	}
	return nil
}
