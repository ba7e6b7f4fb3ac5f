package controller

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

var _ = settings.Bind(settings.Controller, func(o *Options) []settings.Field {
	return []settings.Field{
		settings.ControllerGroup.At(&o.Group),
		settings.ControllerPeers.At(&o.Peers),
		settings.ControllerSelfID.At(&o.SelfID),
		settings.ControllerBootstrap.At(&o.Bootstrap),
		settings.ControllerBlackList.At(&o.BlackList),
		settings.ControllerSite.At(&o.Site),
		settings.ElectUnclean.At(&o.ElectUnclean),
		settings.Not(settings.NotifyRoleChanged, &o.DisableNotify),
	}
})

func (o *Options) target() settings.Target {
	return settings.Target{Controller: o, Other: map[string]string{settings.ControllerStorePath: o.Dir}}
}

// updateConfig answers 1009 UPDATE_CONTROLLER_CONFIG. It changes this controller only.
func (s *Server) updateConfig(_ context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	request, err := remoting.ParseProperties(req.Body)
	if err != nil {
		return nil, err
	}
	s.configMu.Lock()
	defer s.configMu.Unlock()
	next := *s.options.Load()
	if err := s.keeper.Change(next.target(), request); err != nil {
		return nil, err
	}
	s.options.Store(&next)
	return handler.Success(), nil
}

// ReloadSettings applies the edited lines of the configuration file; see settings.Keeper.Reload.
func (s *Server) ReloadSettings() error {
	s.configMu.Lock()
	defer s.configMu.Unlock()
	next := *s.options.Load()
	_, err := s.keeper.Reload(next.target(), new(Options).target(), func() error {
		s.options.Store(&next)
		return nil
	})
	return err
}

// getConfig answers 1010 GET_CONTROLLER_CONFIG.
func (s *Server) getConfig(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	return handler.BytesResponse(remoting.AppendProperties(nil, s.options.Load().target().Show())), nil
}
