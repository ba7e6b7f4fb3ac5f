package metadata

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"sync"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// maxModes keeps the file of the modes below javajson.MaxSize.
const maxModes = 1 << 17

// Mode says how a group reads a topic when its clients leave that to the broker.
type Mode struct {
	Group string `json:"consumerGroup"`
	Mode  string `json:"mode"` // PULL or POP
	// Share is the number of other members whose queues a member pops too; 0 or less: all.
	Share int32  `json:"popShareQueueNum"`
	Topic string `json:"topic"`
}

// Modes is the content of messageRequestMode.json (upstream: MessageRequestModeManager).
type Modes struct {
	file file

	mu    sync.Mutex
	table map[pair]Mode
}

type modesContent struct {
	Table map[string]map[string]Mode `json:"messageRequestModeMap"` // by topic and group
}

func (c modesContent) byPair() map[pair]Mode {
	table := make(map[pair]Mode)
	for topic, groups := range c.Table {
		for group, mode := range groups {
			table[pair{topic, group}] = mode
		}
	}
	return table
}

// OpenModes reads messageRequestMode.json in dir. Corruption is only logged, and the next
// change sets the file aside: groups consume without it too.
func OpenModes(fsys vfs.FS, dir string, logger *slog.Logger) *Modes {
	m := &Modes{table: make(map[pair]Mode)}
	m.file.init(fsys, dir, statefile.Modes, logger)
	_ = load(&m.file, func(c modesContent) { m.table = c.byPair() }) // it logs the corruption
	return m
}

// Get returns the mode that was set for a group and a topic.
func (m *Modes) Get(group, topic string) (Mode, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	mode, ok := m.table[pair{topic, group}]
	return mode, ok
}

// Set sets a mode and saves the file.
func (m *Modes) Set(mode Mode) error {
	p := pair{mode.Topic, mode.Group}
	m.mu.Lock()
	if _, ok := m.table[p]; !ok && len(m.table) >= maxModes {
		m.mu.Unlock()
		return fmt.Errorf("consume modes: %w", ErrFull)
	}
	m.table[p] = mode
	m.mu.Unlock()
	m.file.changes.Add(1)
	return m.file.save(m.Encode)
}

// Replace takes over what Encode returned on another broker, and saves the file.
func (m *Modes) Replace(data []byte) error {
	modes, err := DecodeModes(data)
	if err != nil {
		return err
	}
	m.mu.Lock()
	if table := (modesContent{modes}).byPair(); !maps.Equal(table, m.table) {
		m.table = table
		m.file.changes.Add(1)
	}
	m.mu.Unlock()
	return m.file.save(m.Encode)
}

// Encode returns the content of the file, which is also what slaves ask for.
func (m *Modes) Encode() []byte {
	c := modesContent{Table: make(map[string]map[string]Mode)}
	m.mu.Lock()
	defer m.mu.Unlock()
	for p, mode := range m.table {
		if c.Table[p.topic] == nil {
			c.Table[p.topic] = make(map[string]Mode)
		}
		c.Table[p.topic][p.group] = mode
	}
	data, _ := json.Marshal(c) // it has only numbers and text
	return data
}

// DecodeModes reads the result of Encode, and returns the modes by topic and group.
func DecodeModes(data []byte) (map[string]map[string]Mode, error) {
	var c modesContent
	if err := javajson.Unmarshal(data, &c); err != nil {
		return nil, fmt.Errorf("consume modes: %w", err)
	}
	return c.Table, nil
}
