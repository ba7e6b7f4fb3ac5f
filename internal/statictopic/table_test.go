package statictopic

import (
	"errors"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

func openWith(text string) (*Table, error) {
	fs := memfs.New()
	if err := errors.Join(fs.MkdirAll("/c"), vfs.WriteFileAtomic(fs, "/c/topicQueueMapping.json", []byte(text))); err != nil {
		panic(err)
	}
	return Open(fs, "/c")
}

func TestJavasFileIsReadAndMirrored(t *testing.T) {
	master, err := openWith("\ufeff" + `{"topicQueueMappingInfoMap":{"T":` + javaMapping + "}}\r\n")
	slave, emptyErr := openWith("")
	if err != nil || emptyErr != nil {
		t.Fatal(err, emptyErr)
	}
	var all, none remoting.TopicConfigTable
	master.AddDetails(&all)
	if err := errors.Join(slave.Mirror(&all, false), slave.Mirror(&none, true)); err != nil || slave.Get("T").Leads[1] != 3 {
		t.Errorf("got %+v, %v", slave.Get("T"), err)
	}
	if err := slave.Mirror(&none, false); err != nil || slave.Get("T") != nil {
		t.Errorf("the slave keeps a deleted topic: %v", err)
	}
}

func TestDamagedFileIsRefused(t *testing.T) {
	for _, rest := range []string{`{"bna`, `null}}`, `{"totalQueues":1,"hostedQueues":{0:[]}}}}`} {
		if _, err := openWith(`{"topicQueueMappingInfoMap":{"T":` + rest); err == nil || !strings.Contains(err.Error(), "topicQueueMapping.json") {
			t.Errorf("%s: %v", rest, err)
		}
	}
}
