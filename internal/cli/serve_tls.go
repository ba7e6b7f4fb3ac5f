package cli

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/settings"
)

// tlsSettings applies RocketMQ's settings of TLS where the flags are silent.
func (f *serverFlags) tlsSettings(src *settings.Source) error {
	o, err := src.TLS()
	if err != nil {
		return err
	}
	f.keyPassword = o.KeyPassword
	if f.certificate == "" && f.key == "" && o.Mode != settings.TLSDisabled && !o.TestMode.On {
		f.certificate, f.key = o.Cert, o.Key
		// These are the default paths of RocketMQ's proxy, beside rmq-proxy.json.
		usual := filepath.Join(filepath.Dir(src.File), "tls", "rocketmq")
		if _, err := os.Stat(usual + ".crt"); err == nil && o.TestMode.Off && o.Cert == "" && o.Key == "" {
			f.certificate, f.key = usual+".crt", usual+".key"
		}
	}
	if o.ClientAuth == settings.ClientAuthRequire {
		f.clientCA = cmp.Or(f.clientCA, o.ClientCA)
	}
	f.tlsRequired = f.tlsRequired || o.Mode == settings.TLSEnforcing
	if o.Enable && !f.client.usesTLS() {
		f.client.tls = true
		if f.client.skipVerify = o.AuthServer.Off || !o.AuthServer.On && o.ServerCA == ""; !f.client.skipVerify {
			f.client.ca, f.client.anyName = o.ServerCA, o.ServerCA != ""
		}
	}
	return f.checkTLSSettings(o, src)
}

// checkTLSSettings rejects settings that ask for more than the result of tlsSettings gives.
func (f *serverFlags) checkTLSSettings(o settings.TLSOptions, src *settings.Source) error {
	const needsCertificate = " needs a certificate: give tls.server.certPath and tls.server.keyPath (for a proxy tlsCertPath and tlsKeyPath), and leave the test mode off"
	switch {
	case (f.certificate == "") != (f.key == "") && (o.Cert == "") != (o.Key == ""):
		return errors.New("tls.server.certPath and tls.server.keyPath go together")
	case o.Mode == settings.TLSEnforcing && f.certificate == "":
		return errors.New("tls.server.mode=enforcing" + needsCertificate)
	case o.ClientAuth == settings.ClientAuthRequire && f.certificate == "":
		return errors.New("tls.server.need.client.auth=require" + needsCertificate)
	case o.TestMode.Off && o.Mode != settings.TLSDisabled && f.certificate == "":
		return errors.New("tls.test.mode.enable=false" + needsCertificate)
	case o.ClientAuth == settings.ClientAuthRequire && f.clientCA == "":
		return errors.New("tls.server.need.client.auth=require needs the CA certificates in tls.server.trustCertPath")
	case o.AuthClient && f.clientCA == "" && !src.Has("tls.server.need.client.auth"):
		return errors.New("tls.server.authClient=true has no effect without tls.server.need.client.auth=require: add that, or remove it")
	}
	return nil
}
