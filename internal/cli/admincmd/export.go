package admincmd

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

var exportVerbs = []verb{
	{"exportMetadata", "Write the users' topics and groups to a JSON file", "-c DefaultCluster -f backup", exportMetadata},
	{"exportConfigs", "Write the main settings of a cluster to a JSON file", "-c DefaultCluster -f backup", exportConfigs},
	{"exportMetrics", "Write the main figures of a cluster to a JSON file", "-c DefaultCluster -f backup", exportMetrics},
}

func (f flags) exportDir() *string {
	return f.name("f,filePath", "the `directory` of the file; by default rocketmq/export in the temporary directory")
}

func (s *session) export(dir, name string, content object) error {
	data, err := json.MarshalIndent(content, "", "\t")
	if err != nil {
		return err
	}
	path := filepath.Join(cmp.Or(dir, scratchDir("export")), name)
	return s.Report(writeBytes(path, append(data, '\n')), object{"file": path}, "export %s success\n", path)
}

// userTables are topics and groups without the brokers' own.
type userTables struct {
	topics map[string]remoting.TopicConfig
	groups map[string]remoting.GroupConfig
}

func (s *session) userTables(ctx context.Context, addr string, withGroupTopics bool) (userTables, error) {
	topics, err := s.TopicConfigs(ctx, addr)
	if err != nil {
		return userTables{}, err
	}
	isSystem, systemErr := s.SystemTopics(ctx, addr)
	groups, err := s.GroupConfigs(ctx, addr)
	maps.DeleteFunc(topics.Topics, func(name string, _ remoting.TopicConfig) bool {
		return isSystem(name) || admin.IsOfGroup(name) && !withGroupTopics
	})
	maps.DeleteFunc(groups.Groups, func(name string, _ remoting.GroupConfig) bool { return metadata.IsBuiltInGroup(name) })
	return userTables{topics.Topics, groups.Groups}, cmp.Or(systemErr, err)
}

// add sums the queues of one more broker into t, as mqadmin does.
func (t userTables) add(more userTables) {
	for name, c := range more.topics {
		c.ReadQueueNums += t.topics[name].ReadQueueNums
		c.WriteQueueNums += t.topics[name].WriteQueueNums
		t.topics[name] = c
	}
	for name, c := range more.groups {
		c.RetryQueueNums += t.groups[name].RetryQueueNums
		t.groups[name] = c
	}
}

func wireMap[T any, P interface {
	*T
	remoting.Body
}](bodies map[string]T) object {
	o := make(object, len(bodies))
	for name, body := range bodies {
		o[name] = wire(P(&body))
	}
	return o
}

func exportMetadata(f flags) action {
	var (
		where, dir     = f.target(), f.exportDir()
		topics, groups = f.toggle("t,topic", "only topics"), f.toggle("g,subscriptionGroup", "only groups")
		special        = f.toggle("s,specialTopic", "include retry and dead-letter topics")
	)
	return func(ctx context.Context, s *session) error {
		all := userTables{map[string]remoting.TopicConfig{}, map[string]remoting.GroupConfig{}}
		err := s.onMasters(ctx, where, func(b admin.Broker) error {
			more, err := s.userTables(ctx, b.Addr, *special)
			all.add(more)
			return err
		})
		content := object{"exportTime": s.Now().UnixMilli(), "topicConfigTable": wireMap(all.topics), "subscriptionGroupTable": wireMap(all.groups)}
		switch {
		case err != nil:
			return err
		case *topics:
			delete(content, "subscriptionGroupTable")
			return s.export(*dir, "topic.json", content)
		case *groups:
			delete(content, "topicConfigTable")
			return s.export(*dir, "subscriptionGroup.json", content)
		}
		return s.export(*dir, "metadata.json", content)
	}
}

var exportedSettings = []string{
	"autoCreateSubscriptionGroup", "autoCreateTopicEnable", "brokerClusterName", "brokerId", "brokerName", "brokerRole",
	"fileReservedTime", "filterServerNums", "flushDiskType", "maxMessageSize", "messageDelayLevel", "msgTraceTopicName",
	"slaveReadEnable", "traceOn", "traceTopicEnable", "useTLS",
}

func exportConfigs(f flags) action {
	where, dir := inCluster(f.name("c,clusterName!", "the cluster")), f.exportDir()
	return func(ctx context.Context, s *session) error {
		masters, slaves := object{}, 0
		err := s.onBrokers(ctx, where, func(b admin.Broker) error {
			if b.ID != 0 {
				slaves++
				return nil
			}
			config, err := s.Config(ctx, b.Addr, remoting.ReqGetBrokerConfig)
			maps.DeleteFunc(config, func(name, _ string) bool { return !slices.Contains(exportedSettings, name) })
			masters[b.Name] = config
			return err
		})
		if err != nil {
			return err
		}
		return s.export(*dir, "configs.json", object{
			"brokerConfigs": masters,
			"clusterScale":  object{"namesrvSize": len(s.NameServers()), "masterBrokerSize": len(masters), "slaveBrokerSize": slaves},
		})
	}
}

// metricsReport collects the file of exportMetrics.
type metricsReport struct {
	brokers object
	rates   map[string]float64 // totals of all brokers
	counts  map[string]int64
}

func exportMetrics(f flags) action {
	where, dir := inCluster(f.name("c,clusterName!", "the cluster")), f.exportDir()
	return func(ctx context.Context, s *session) error {
		r := metricsReport{object{}, map[string]float64{}, map[string]int64{}}
		brokers, err := s.status(ctx, where)
		if err != nil {
			return err
		}
		masters := slices.DeleteFunc(brokers, func(b admin.BrokerStatus) bool { return b.ID != 0 })
		if err := admin.Each(masters, func(b admin.BrokerStatus) error { return r.add(ctx, s, b) }); err != nil {
			return err
		}
		return s.export(*dir, "metrics.json", object{"evaluateReport": r.brokers, "totalData": object{"totalTps": r.rates, "totalOneDayNum": r.counts}})
	}
}

func (r metricsReport) add(ctx context.Context, s *session, b admin.BrokerStatus) error {
	config, configErr := s.Config(ctx, b.Addr, remoting.ReqGetBrokerConfig)
	tables, tablesErr := s.userTables(ctx, b.Addr, false)
	online, onlineErr := s.ConsumersAt(ctx, b.Addr, slices.Collect(maps.Keys(tables.groups))...)
	half, halfErr := s.TopicTraffic(ctx, b.Addr, message.HalfTopic)
	delayed, delayedErr := s.TopicTraffic(ctx, b.Addr, message.ScheduleTopic)
	in, _ := dailyTotals(b.Runtime, "Put")
	out, _ := dailyTotals(b.Runtime, "Get")
	rates := map[string]float64{"normalInTps": b.InTPS, "normalOutTps": b.OutTPS, "transInTps": half.TPS, "scheduleInTps": delayed.TPS}
	counts := map[string]int64{"normalOneDayInNum": in, "normalOneDayOutNum": out, "transOneDayInNum": half.Day, "scheduleOneDayInNum": delayed.Day}
	for name, rate := range rates {
		r.rates["total"+strings.ToUpper(name[:1])+name[1:]] += rate
	}
	for name, n := range counts {
		r.counts[name] += n
	}
	r.brokers[b.Name] = object{
		"runtimeEnv":     object{"cpuNum": config["clientCallbackExecutorThreads"]},
		"runtimeVersion": object{"rocketmqVersion": b.Version, "clientInfo": clientKinds(online)},
		"runtimeQuota": object{
			"diskRatio": object{"commitLogDiskRatio": b.Runtime["commitLogDiskRatio"], "consumeQueueDiskRatio": b.Runtime["consumeQueueDiskRatio"]},
			"tps":       rates, "oneDayNum": counts, "messageAverageSize": b.Runtime["putMessageAverageSize"],
			"topicSize": len(tables.topics), "groupSize": len(tables.groups),
		},
	}
	return cmp.Or(configErr, tablesErr, onlineErr, halfErr, delayedErr)
}

// clientKinds returns the languages and versions in use, as "JAVA%V5_4_0".
func clientKinds(groups []admin.Consumers) []string {
	kinds := []string{}
	for _, g := range groups {
		for _, c := range g.Connections {
			kinds = append(kinds, c.Language.String()+"%"+clientVersion(c))
		}
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}
