package controller

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

func TestRules(t *testing.T) {
	type rule = func(election) error
	alter := func(master int64, epoch, setEpoch int32, renew bool, set ...int64) rule {
		h := &remoting.AlterSyncStateSetRequest{MasterBrokerID: master, MasterEpoch: epoch, Renew: renew}
		return func(e election) error {
			return e.alterSet(h, remoting.SyncStateSet{Members: set, Epoch: setEpoch}, e.beats)
		}
	}
	register := func(g remoting.ReplicaGroup, id int64, addr string, restarted bool) rule {
		h := &remoting.RegisterReplicaRequest{ReplicaGroup: g, BrokerID: id, BrokerAddress: addr, Restarted: restarted}
		return func(e election) error { return e.register(h, e.beats) }
	}
	apply := func(g remoting.ReplicaGroup, id int64, code string) rule {
		h := &remoting.ApplyBrokerIDRequest{ReplicaGroup: g, BrokerID: id, CheckCode: code}
		return func(e election) error { return e.applyID(h, e.beats) }
	}
	clean := func(living bool, ids ...int64) rule {
		return func(e election) error { return e.clean(ids, living, e.beats) }
	}
	elect := func(id int64, designated bool) rule {
		return func(e election) error { return e.request(id, designated) }
	}
	without2 := func(r rule) rule {
		return func(e election) error { e.Set = []int64{1}; return r(e) }
	}
	justStarted := func(r rule) rule {
		return func(e election) error { e.beats.started = time.Now(); return r(e) }
	}
	foreign := remoting.ReplicaGroup{ClusterName: "other", BrokerName: "b"}
	const same = "1 5 [1 2 3] 7 [1 2 3 4]"
	for name, c := range map[string]struct {
		rule rule
		want string // a code, or master, epoch, set, its epoch and all ids
	}{
		"shrink":                  {alter(1, 5, 7, false, 2, 1, 2), "1 5 [1 2] 8 [1 2 3 4]"},
		"unchanged set":           {alter(1, 5, 7, false, 1, 2, 3), "2013"},
		"renewed set":             {alter(1, 5, 7, true, 1, 2, 3), "1 5 [1 2 3] 8 [1 2 3 4]"},
		"set from a slave":        {alter(2, 5, 7, false, 2), "2002"},
		"old master epoch":        {alter(1, 4, 7, false, 1), "2000"},
		"old set epoch":           {alter(1, 5, 6, false, 1), "2001"},
		"unknown member":          {alter(1, 5, 7, false, 1, 9), "2003"},
		"dead new member":         {alter(1, 5, 7, false, 1, 4), "2006"},
		"renewed with silent one": {alter(1, 5, 7, true, 1, 4), "1 5 [1 4] 8 [1 2 3 4]"},
		"set without the master":  {alter(1, 5, 7, false, 2), "2013"},
		"new id":                  {apply(named, 5, "x;1"), "1 5 [1 2 3] 7 [1 2 3 4 5]"},
		"repeated application":    {apply(named, 2, "code"), same},
		"taken id":                {apply(named, 2, "x;1"), "2014"},
		"id 0":                    {apply(named, 0, "x;1"), "2014"},
		"id in another cluster":   {apply(foreign, 5, "x;1"), "2005"},
		"slave of other cluster":  {register(foreign, 4, "x", true), "2005"},
		"unknown id":              {register(named, 9, "x", true), "2010"},
		"copy of a living broker": {register(named, 1, "x", true), "2014"},
		"dead broker moves":       {register(named, 4, "x", true), same},
		"copy of an unheard one":  {justStarted(register(named, 4, "x", true)), "2014"},
		"unheard broker restarts": {justStarted(register(named, 4, "addr4", true)), same},
		"repeated registration":   {register(named, 1, "addr1", false), same},
		"master restarts":         {register(named, 1, "addr1", true), "0 6 [1 2 3] 7 [1 2 3 4]"},
		"slave asks for election": {elect(2, false), "2011"},
		"designate the master":    {elect(1, true), "2011"},
		"designate a member":      {elect(2, true), "2 6 [2] 8 [1 2 3 4]"},
		"designate a crashed one": {elect(3, true), "2012"},
		"designate a dead one":    {elect(4, true), "2012"},
		"designate outside set":   {without2(elect(2, true)), "2012"},
		"clean a dead broker":     {clean(false, 4), "1 5 [1 2 3] 7 [1 2 3]"},
		"clean a living group":    {clean(false), "2009"},
		"clean master by force":   {clean(true, 1), "0 6 [2 3] 8 [2 3 4]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := fourBrokers(map[int64]hb{1: {}, 2: {}, 3: {MayLack: true}})
			got := fmt.Sprint(codeOf(c.rule(e)))
			if got == "0" {
				got = fmt.Sprint(e.Master, e.Epoch, e.Set, e.SetEpoch, e.ids())
			}
			if got != c.want {
				t.Errorf("%s: got %s, want %s", name, got, c.want)
			}
		})
	}
}
