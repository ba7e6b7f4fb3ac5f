package cli

import (
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/settings"
)

// checkSwitches rejects a setting that asks for protection or for a group of servers,
// but has no effect because the setting that switches it on is missing. A switch that is
// given as false is the operator's decision.
func checkSwitches(o *serverOptions, cfg access.Config, src *settings.Source) (err error) {
	needs := func(asks bool, name, line string, switches ...string) {
		if asks && !src.Has(switches...) {
			err = errors.Join(err, fmt.Errorf("%s has no effect without %s: add that, or remove %s", name, line, name))
		}
	}
	const users, accounts = "authenticationEnabled", "aclEnable"
	needs(cfg.InitUser != "" && !cfg.Authorization, "initAuthenticationUser", users+"=true", users)
	needs(cfg.Migrate && !cfg.Authorization, "migrateAuthFromV1Enabled", users+"=true", users)
	needs(cfg.ACLFile != "" && !cfg.Enabled(), "aclFile", accounts+"=true", accounts)
	needs(cfg.StrictWhiteList && !cfg.Enabled(), "aclStrictWhiteList", accounts+"=true", accounts)

	const peers, mode = "controllerDLegerPeers", "enableControllerMode"
	needs(src.Has(peers) && o.Controller == nil && o.NameServer != nil, peers, settings.ControllerInNamesrv+"=true", settings.ControllerInNamesrv)
	if o.Broker == nil || o.Broker.Config.EnableControllerMode {
		return err
	}
	needs(src.Has("controllerAddr"), "controllerAddr", mode+"=true", mode)
	needs(src.Has(peers) && o.NameServer == nil, peers, mode+"=true and controllerAddr", mode)
	needs(o.Broker.Config.HAMasterAddress != "", "haMasterAddress", "brokerRole=SLAVE", "brokerRole")
	// These change at run time and are saved in the file, so a rejection could stop a restart.
	if c := &o.Broker.Config; max(c.InSyncReplicas, c.MinInSyncReplicas) > 1 && c.BrokerRole != broker.SyncMaster && c.BrokerRole != broker.Slave {
		o.Logger.Warn("inSyncReplicas and minInSyncReplicas have no effect without brokerRole=SYNC_MASTER or enableControllerMode=true: sends wait for no slave")
	}
	return err
}
