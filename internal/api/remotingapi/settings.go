package remotingapi

import (
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// getConfig answers 26 GET_BROKER_CONFIG.
func (a *API) getConfig(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	version := a.Topics.Version()
	resp := handler.HeaderResponse(&remoting.BrokerConfigResponse{Version: string(remoting.EncodeBody(&version))})
	resp.Body = remoting.AppendProperties(nil, a.ShowSettings())
	return resp, nil
}

// updateConfig answers 25 UPDATE_BROKER_CONFIG.
func (a *API) updateConfig(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	request, err := remoting.ParseProperties(cmd.Body)
	if err != nil {
		return nil, malformed.In("body", err)
	}
	switch err := a.UpdateSettings(ctx, request); {
	case errors.Is(err, settings.ErrNotLive):
		return nil, settings.Answer(remoting.CodeNoPermission, err)
	case errors.As(err, new(settings.Refusal)):
		return nil, settings.Answer(remoting.CodeInvalidParameter, err)
	case err != nil:
		return nil, err
	}
	return handler.Success(), nil
}
