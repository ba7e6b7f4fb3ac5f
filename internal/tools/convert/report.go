package convert

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrObstacle says that something cannot be carried over, and that Options.Accept does not name it.
var ErrObstacle = errors.New("not everything can be carried over")

// Report is what a conversion found and did. The field names are those of --json.
type Report struct {
	Source  string   `json:"source"`            // the directory that is converted
	Members []Member `json:"members,omitempty"` // if there are several sources
	Choice  string   `json:"choice,omitempty"`  // why Source was chosen among them
	Parts   []Part   `json:"parts"`             // none: the source needs no conversion

	Messages int64   `json:"messages"` // records in the new log
	Bytes    int64   `json:"bytes"`    // of those records; Preview estimates them
	Queues   int64   `json:"queues"`
	Carried  []Count `json:"carried,omitempty"`
	// AfterCommitted counts DLedger's entries after the last index that is known to be committed.
	AfterCommitted int64 `json:"entriesAfterCommitted"`

	Obstacles      []Obstacle `json:"obstacles,omitempty"`
	RemoveSettings []string   `json:"removeSettings,omitempty"` // names that broker.conf loses
	SetSettings    []string   `json:"setSettings,omitempty"`    // lines that it needs
	JavaLacks      []string   `json:"javaLacks,omitempty"`      // what only Gantry finds in the result
	Notes          []string   `json:"notes,omitempty"`

	// QueuedTopics are the topics with queues in RocksDB. Only Preview finds them.
	QueuedTopics []string `json:"-"`

	accept []string
}

// Member is one of several sources.
type Member struct {
	Dir            string `json:"dir"`
	ID             string `json:"id"`
	LastTerm       int64  `json:"lastTerm"`
	LastIndex      int64  `json:"lastIndex"`
	CommittedIndex int64  `json:"committedIndex"`
}

// Part is a directory of the source that an ordinary store does not have.
type Part struct {
	Path  string `json:"path"`
	Holds string `json:"holds"`
}

// Count is how many things of a kind are carried over.
type Count struct {
	What  string `json:"what"` // in the singular
	Count int64  `json:"count"`
}

// The kinds of Count that show a feature in use.
const (
	CarriedUser = "user"
	CarriedPop  = "popped message"
)

// Obstacle is something that cannot be carried over.
type Obstacle struct {
	Name     string `json:"name"` // for Options.Accept
	Detail   string `json:"detail"`
	More     int64  `json:"more,omitempty"` // further obstacles of this name, which are not listed
	Accepted bool   `json:"accepted"`
}

// The names of obstacles, apart from those in databases.
const (
	obstacleLostTail   = "lost-tail"
	obstacleMinority   = "minority"
	obstacleQueues     = "queues"
	obstacleDelays     = "delay-levels"
	obstacleCompaction = "compaction"
	obstacleTiered     = "tiered-storage"
	obstacleFindings   = "findings"
)

// ObstacleNames are the names that Options.Accept may have.
var ObstacleNames = []string{
	obstacleMinority, obstacleLostTail, obstacleQueues, obstacleDelays, obstacleCompaction, obstacleTiered,
	obstacleUnknownData, obstacleMetadata, obstacleExpired, obstacleFindings,
}

// maxListed bounds the obstacles of one name, and the names in one note.
const maxListed = 10

func (r *Report) part(path, holds string) { r.Parts = append(r.Parts, Part{path, holds}) }

func (r *Report) carried(what string, n int64) {
	if n > 0 {
		r.Carried = append(r.Carried, Count{what, n})
	}
}

func (r *Report) note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

func (r *Report) javaLacks(format string, args ...any) {
	r.JavaLacks = append(r.JavaLacks, fmt.Sprintf(format, args...))
}

func (r *Report) removeSettings(names ...string) {
	for _, name := range names {
		if !slices.Contains(r.RemoveSettings, name) {
			r.RemoveSettings = append(r.RemoveSettings, name)
		}
	}
}

func (r *Report) obstacle(name, format string, args ...any) {
	listed := 0
	for i, o := range r.Obstacles {
		if o.Name == name {
			listed++
		}
		if listed == maxListed {
			r.Obstacles[i].More++
			return
		}
	}
	r.Obstacles = append(r.Obstacles, Obstacle{Name: name, Detail: fmt.Sprintf(format, args...), Accepted: slices.Contains(r.accept, name)})
}

// blocked returns ErrObstacle if an obstacle is not accepted.
func (r *Report) blocked() error {
	var names []string
	for _, o := range r.Obstacles {
		if !o.Accepted && !slices.Contains(names, o.Name) {
			names = append(names, o.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("%w; to convert all the same, add --accept %s", ErrObstacle, strings.Join(names, ","))
}

// listNames sorts names and joins the first of them.
func listNames(names []string) string {
	slices.Sort(names)
	if len(names) > maxListed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
	}
	return strings.Join(names, ", ")
}
