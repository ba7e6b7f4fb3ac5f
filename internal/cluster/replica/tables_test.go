package replica

import (
	"testing"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

func TestPagesOfOneVersionAreJoined(t *testing.T) {
	for step, want := range map[int64]bool{0: true, 1: false} {
		var version remoting.DataVersion
		env := testEnv(func(req *remoting.Command) (*remoting.Command, error) {
			version.Counter += step
			resp := handler.BodyResponse(&remoting.TopicConfigTable{DataVersion: version, Topics: map[string]remoting.TopicConfig{"T" + req.Ext.Value("topicSeq"): {}}})
			resp.Ext.Set("totalTopicNum", "3")
			return resp, nil
		})
		if table, err := env.peer("master").Topics(t.Context()); (err == nil) != want || want && len(table.Topics) != 3 {
			t.Errorf("version grows by %d: %v, %v", step, table.Topics, err)
		}
	}
}
