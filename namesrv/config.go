package namesrv

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// Load reads a file of upstream's properties into o and sets o.ConfigFile. An
// empty o.Dir becomes the directory of kvConfigPath. The notes are lines for the
// operator about names without effect and doubtful values. A name without effect that
// asks for protection is an error. After an error o is unchanged.
func (o *Options) Load(file string) (notes []string, err error) {
	src, err := settings.Read(file)
	if err != nil {
		return nil, err
	}
	next := *o
	dir, err := src.KVConfigDir()
	if err = errors.Join(err, src.Apply(next.target(), ""), src.Missed()); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	next.ConfigFile, next.Dir = file, cmp.Or(next.Dir, dir)
	*o = next
	return src.Notes(), nil
}

// SetProperty sets the option that upstream calls name, as in a file of
// properties. known is false for a property that has no meaning here.
// kvConfigPath cannot be set; use Dir.
func (o *Options) SetProperty(name, value string) (known bool, err error) {
	if name == settings.KVConfigPath {
		return true, fmt.Errorf("property %s cannot be set", name)
	}
	if err = o.target().Set(name, value); errors.Is(err, settings.ErrUnknown) {
		return false, nil
	}
	return true, err
}

func (o *Options) target() settings.Target {
	return settings.Target{NameServer: o, Other: map[string]string{settings.KVConfigPath: o.kvConfigPath()}}
}

// updateConfig answers 318 UPDATE_NAMESRV_CONFIG. The whole request is saved and
// takes effect, or the answer names the setting for which it is rejected.
func (s *Server) updateConfig(_ context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	request, err := remoting.ParseProperties(req.Body)
	if err != nil {
		return nil, malformed.In("body", err)
	}
	s.configMu.Lock()
	defer s.configMu.Unlock()
	opts := *s.options.Load()
	if err := s.keeper.Change(opts.target(), request); err != nil {
		return nil, err
	}
	s.options.Store(&opts)
	return handler.Success(), nil
}

// ReloadSettings reads Options.ConfigFile again and applies the edited lines of
// settings that change at run time. If a line is invalid, nothing changes.
func (s *Server) ReloadSettings() error {
	s.configMu.Lock()
	defer s.configMu.Unlock()
	opts, defaults := *s.options.Load(), Options{}.withDefaults()
	_, err := s.keeper.Reload(opts.target(), defaults.target(), func() error {
		s.options.Store(&opts)
		return nil
	})
	return err
}

// getConfig answers 319 GET_NAMESRV_CONFIG.
func (s *Server) getConfig(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	return handler.BytesResponse(remoting.AppendProperties(nil, s.options.Load().target().Show())), nil
}
