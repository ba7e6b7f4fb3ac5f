package admincmd

import (
	"context"
	"encoding/json"
	"regexp"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/remoting"
)

var nameServerVerbs = []verb{
	{"getNamesrvConfig", "Show the settings of the name servers", "", getNamesrvConfig},
	{"updateNamesrvConfig", "Change a setting of the name servers", "-k orderMessageEnable -v true", updateNamesrvConfig},
	{"updateKvConfig", "Set a key in a namespace", "-s Regions -k east -v broker-a", updateKvConfig},
	{"deleteKvConfig", "Delete a key from a namespace", "-s Regions -k east", deleteKvConfig},
	{"updateOrderConf", "Set, show or delete the fixed queue list of a topic", "-t Orders -m put -v broker-a:4", updateOrderConf},
	{"wipeWritePerm", "Take a broker out of the routes for sending", "-b broker-a", writePerm("wipe", remoting.ReqWipeWritePermOfBroker)},
	{"addWritePerm", "Put a broker back into the routes for sending", "-b broker-a", writePerm("add", remoting.ReqAddWritePermOfBroker)},
}

func getNamesrvConfig(flags) action {
	return func(ctx context.Context, s *session) error {
		return admin.Each(s.NameServers(), func(addr string) error { return s.showConfig(ctx, addr, remoting.ReqGetNamesrvConfig, addr) })
	}
}

func updateNamesrvConfig(f flags) action {
	change := f.setting()
	return func(ctx context.Context, s *session) error {
		named := ""
		if f.given("namesrvAddr") {
			named = "[" + strings.Join(s.NameServers(), ", ") + "]"
		}
		return s.Report(s.OnNameServers(ctx, remoting.ReqUpdateNamesrvConfig, nil, change.body()),
			change, "update name server config success!%s\n%s : %s\n", named, *change.Key, *change.Value)
	}
}

func updateKvConfig(f flags) action {
	space, change := f.name("s,namespace!", "the namespace"), f.setting()
	return func(ctx context.Context, s *session) error {
		h := &remoting.PutKVRequest{Namespace: *space, Key: *change.Key, Value: *change.Value}
		return s.Report(s.OnNameServers(ctx, remoting.ReqPutKVConfig, h, nil), change, "create or update kv config to namespace success.\n")
	}
}

func deleteKvConfig(f flags) action {
	space, key := f.name("s,namespace!", "the namespace"), f.name("k,key!", "the key")
	return func(ctx context.Context, s *session) error {
		return s.Report(s.deleteKey(ctx, *space, *key), object{"key": *key}, "delete kv config from namespace success.\n")
	}
}

func (s *session) deleteKey(ctx context.Context, space, key string) error {
	return s.OnNameServers(ctx, remoting.ReqDeleteKVConfig, &remoting.KVRequest{Namespace: space, Key: key}, nil)
}

func updateOrderConf(f flags) action {
	topic, method := f.topic(), f.choice("m,method!", "what to do", "put", "get", "delete")
	order := f.name("v,orderConf", "for put: the queues, as `broker-a:4;broker-b:4`")
	return func(ctx context.Context, s *session) error {
		switch *method {
		case "get":
			got, err := s.Order(ctx, *topic)
			return s.Report(err, object{"topic": *topic, "orderConf": got}, "get orderConf success. topic=[%s], orderConf=[%s] \n", *topic, got)
		case "delete":
			return s.Report(s.deleteKey(ctx, admin.OrderNamespace, *topic), object{"topic": *topic}, "delete orderConf success. topic=[%s]\n", *topic)
		}
		if !regexp.MustCompile(`^([^:;]+:\d+(;|$))+$`).MatchString(*order) { // producers could not read the route
			return verbs.Usagef("put needs -v in the form broker-a:4;broker-b:4")
		}
		return s.Report(s.PutOrder(ctx, *topic, strings.TrimSuffix(*order, ";")),
			object{"topic": *topic, "orderConf": *order}, "update orderConf success. topic=[%s], orderConf=[%s]\n", *topic, *order)
	}
}

// writePerm defines wipeWritePerm and addWritePerm; word is "wipe" or "add".
func writePerm(word string, code int32) func(flags) action {
	return func(f flags) action {
		name := f.name("b,brokerName!", "the broker")
		return func(ctx context.Context, s *session) error {
			return admin.Each(s.NameServers(), func(addr string) error {
				resp, err := s.Call(ctx, addr, code, &remoting.BrokerNameRequest{BrokerName: *name}, nil)
				if err != nil {
					s.Text("%s write perm of broker[%s] in name server[%s] Failed\n", word, *name, addr)
					return err
				}
				count, _ := resp.Ext.Get(word + "TopicCount")
				s.Row(object{"brokerName": *name, "namesrvAddr": addr, "topicCount": json.Number(count)},
					"%s write perm of broker[%s] in name server[%s] OK, %s\n", word, *name, addr, count)
				if count == "0" {
					return admin.NotFoundf("%s has no topics of a broker named %q", addr, *name)
				}
				return nil
			})
		}
	}
}
