package cli

import "errors"

func (f *serverFlags) httpMessagesFlag() {
	f.cmd.Flags().BoolVar(&f.httpMessages, "http-messages", false, "let programs send and receive messages on the port of --http")
}

// httpMessagesSettings applies --http-messages. The port of the Prometheus exporter takes no messages.
func (f *serverFlags) httpMessagesSettings(o *serverOptions) error {
	if f.httpMessages && f.http == "" {
		return errors.New("--http-messages needs a port: add --http 127.0.0.1:8080, for instance")
	}
	o.HTTP.Messages = f.httpMessages
	return nil
}
