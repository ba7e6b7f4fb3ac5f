package backup

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// The format. Changing a value here breaks every existing backup.
const (
	version = 1

	pointsDir  = "copies/"
	packsDir   = "packs/"
	blocksDir  = "log/"
	extentsDir = "queues/"
	holdsDir   = "holds/"
	holdText   = "No broker prunes this back-up while this object exists. gantry store backups prune deletes it.\n"
	// spareSuffix follows the name of a pack in that of its spare, which has repaired frames at the same offsets.
	spareSuffix  = "spare"
	shardSize    = 1000
	numberDigits = 19
)

// Sizes in bytes.
const (
	defaultBlockSize = 4 << 20
	maxBlockSize     = 64 << 20
	maxManifestSize  = 64 << 20 // enough for a run of its own for each block of 2 TiB
	maxTableSize     = javajson.MaxSize
	maxLogFileSize   = 1 << 40
)

var errVersion = errors.New("a later release of Gantry has written it; use that release")

// A Break says why a restore point does not continue the one before it.
type Break string

// The breaks.
const (
	Gap  Break = "gap"  // a part of the log expired before it was copied
	Fork Break = "fork" // the broker had lost the end of the log that was copied before
)

// A Point is the manifest of a restore point. Times are in ms, and positions are those of the commit log.
type Point struct {
	Version  int    `json:"version"`
	Number   int64  `json:"number"`
	ID       string `json:"id"`
	Previous string `json:"previous,omitempty"`
	// Time is the moment of the restore point. It never falls from one restore point to the next.
	Time int64 `json:"time"`
	// Clock is what the clock showed, if that is before Time; see Moment. ClockSince is the first
	// restore point after the clock last went back, or 0.
	Clock      int64 `json:"clock,omitempty"`
	ClockSince int64 `json:"clockSince,omitempty"`
	// Ran is how long brokers have been copying continuously. No change of a clock moves it.
	Ran int64 `json:"ran"`
	// Since is the first restore point of the series, and Break says why the series has begun.
	Since int64 `json:"since"`
	Break Break `json:"break,omitempty"`

	Broker   string `json:"broker,omitempty"` // CLUSTER/NAME, if known
	Epoch    int32  `json:"epoch,omitempty"`
	Restored string `json:"restored,omitempty"` // the id in the store's statefile.Restored
	// Writer is a random name of one period of a broker as master; a command has none. Final says that the period has ended.
	Writer string `json:"writer,omitempty"`
	Final  bool   `json:"final,omitempty"`

	LogStart int64  `json:"logStart"`
	LogEnd   int64  `json:"logEnd"`
	Last     Record `json:"last,omitzero"`
	Shape    Shape  `json:"shape"`

	BlockSize int64   `json:"blockSize"`
	Runs      []Run   `json:"runs,omitempty"`
	Tail      []Piece `json:"tail,omitempty"`
	Tables    []Table `json:"tables,omitempty"`

	// Uploading names the job that uploads extents for later restore points. Those extents have the job's number.
	Uploading string `json:"carrying,omitempty"`
	// KeepFrom, unless nil, is before Last. From there on the log has messages that wait for an extent.
	KeepFrom *int64 `json:"keepFrom,omitempty"`
}

// neededFrom returns the position from which later restore points need the broker's log.
func (c *Point) neededFrom() int64 {
	if c.KeepFrom != nil {
		return *c.KeepFrom
	}
	return c.Last.Position
}

// Record identifies a record of a log. The zero Record stands for none.
type Record struct {
	Position  int64  `json:"position"`
	StoreTime int64  `json:"storeTime"`
	Hash      string `json:"hash"`
}

// Run is consecutive blocks in one directory.
type Run struct {
	Name string `json:"name"`
	From int64  `json:"from"`
	To   int64  `json:"to"`
}

// Frame says where a frame is. A negative Size means the whole object.
type Frame struct {
	Object string `json:"pack"`
	Offset int64  `json:"offset"`
	Size   int64  `json:"size"`
}

// Piece is a part of the log in one frame.
type Piece struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	Frame
}

// Table is a file in config/.
type Table struct {
	Name    string `json:"name"`
	Length  int64  `json:"length"`
	SHA256  string `json:"sha256"`
	Private bool   `json:"private,omitempty"` // not everybody may read it
	Frame

	content []byte // until it is in a pack
}

// Shape has the options that a store's derived files depend on.
type Shape struct {
	LogFileSize        int64  `json:"logFileSize"`
	QueueFileSize      int64  `json:"queueFileSize,omitempty"`
	BatchQueueFileSize int64  `json:"batchQueueFileSize,omitempty"`
	QueueExtFileSize   int64  `json:"queueExtFileSize,omitempty"`
	TimerLogFileSize   int64  `json:"timerLogFileSize,omitempty"`
	IndexSlots         int32  `json:"indexSlots,omitempty"`
	IndexEntries       int32  `json:"indexEntries,omitempty"`
	NoIndex            bool   `json:"noIndex,omitempty"`
	NoTagIndex         bool   `json:"noTagIndex,omitempty"`
	QueueExt           bool   `json:"queueExt,omitempty"`
	LightQueues        bool   `json:"lightQueues,omitempty"`
	DelayLevels        string `json:"delayLevels,omitempty"`
	TimerPrecision     int64  `json:"timerPrecision,omitempty"`
	TimerRollSlots     int    `json:"timerRollSlots,omitempty"`
	// BatchTopics have batch queues. They are listed only for a store without topics.json.
	BatchTopics []string `json:"batchTopics,omitempty"`
}

func shapeOf(o store.Options) Shape {
	return Shape{
		o.CommitLogFileSize, o.ConsumeQueueFileSize, o.BatchConsumeQueueFileSize, o.ConsumeQueueExtFileSize, o.TimerLogFileSize,
		o.IndexSlots, o.IndexEntries, o.NoIndex, o.NoTagIndex, o.QueueExt, o.LightQueues, o.DelayLevels, o.TimerPrecision.Milliseconds(), o.TimerRollSlots, nil,
	}
}

// fill sets the options that o leaves zero.
func (s Shape) fill(o *store.Options) {
	o.ConsumeQueueFileSize = cmp.Or(o.ConsumeQueueFileSize, s.QueueFileSize)
	o.BatchConsumeQueueFileSize = cmp.Or(o.BatchConsumeQueueFileSize, s.BatchQueueFileSize)
	o.ConsumeQueueExtFileSize = cmp.Or(o.ConsumeQueueExtFileSize, s.QueueExtFileSize)
	o.TimerLogFileSize = cmp.Or(o.TimerLogFileSize, s.TimerLogFileSize)
	o.IndexSlots, o.IndexEntries = cmp.Or(o.IndexSlots, s.IndexSlots), cmp.Or(o.IndexEntries, s.IndexEntries)
	o.NoIndex, o.NoTagIndex = o.NoIndex || s.NoIndex, o.NoTagIndex || s.NoTagIndex
	o.QueueExt, o.LightQueues = o.QueueExt || s.QueueExt, o.LightQueues || s.LightQueues
	o.DelayLevels = cmp.Or(o.DelayLevels, s.DelayLevels)
	o.TimerPrecision = cmp.Or(o.TimerPrecision, time.Duration(s.TimerPrecision)*time.Millisecond)
	o.TimerRollSlots = cmp.Or(o.TimerRollSlots, s.TimerRollSlots)
	o.IsBatchTopic = func(topic string) bool { return slices.Contains(s.BatchTopics, topic) }
}

func formatNumber(n int64) string { return fmt.Sprintf("%0*d", numberDigits, n) }

// numberedName matches the names that a backup gives its objects and directories.
var numberedName = regexp.MustCompile(`^\d{19}(-[a-z2-7]+)?/?$`)

func parseNumber(name string) (int64, bool) {
	if !numberedName.MatchString(name) {
		return 0, false
	}
	n, err := strconv.ParseInt(name[:numberDigits], 10, 63)
	return n, err == nil
}

func randomID() string { return strings.ToLower(rand.Text()[:16]) }

func shardedName(dir string, number int64) string {
	return dir + formatNumber(number/shardSize) + "/" + formatNumber(number)
}

func manifestName(number int64) string { return shardedName(pointsDir, number) }
func (c *Point) packName() string      { return shardedName(packsDir, c.Number) + "-" + c.ID }
func (c *Point) runName() string       { return blocksDir + formatNumber(c.Number) + "-" + c.ID + "/" }

// blockAt returns the range of the block that holds a position.
func (c *Point) blockAt(pos int64) (from, to int64) {
	inFile := pos % c.Shape.LogFileSize
	from = pos - inFile%c.BlockSize
	return from, min(from+c.BlockSize, pos-inFile+c.Shape.LogFileSize)
}

// tailStart returns the end of the last whole block.
func (c *Point) tailStart() int64 {
	from, _ := c.blockAt(c.LogEnd)
	return from
}

// block returns the block of a run that holds a position.
func (c *Point) block(r Run, pos int64) Piece {
	from, to := c.blockAt(pos)
	return Piece{from, to, Frame{r.Name + formatNumber(from), 0, -1}}
}

// pieceAt returns the block or the piece of the tail that holds a position of the restore point's log.
func (c *Point) pieceAt(pos int64) (Piece, error) {
	for _, r := range c.Runs {
		if r.From <= pos && pos < r.To {
			return c.block(r, pos), nil
		}
	}
	for _, p := range c.Tail {
		if p.From <= pos && pos < p.To {
			return p, nil
		}
	}
	return Piece{}, fmt.Errorf("position %d is outside restore point %d", pos, c.Number)
}

// hasFrame reports whether a frame of a pack is one of the restore point's tables or tail.
func (c *Point) hasFrame(f Frame) bool {
	return slices.ContainsFunc(c.Tables, func(t Table) bool { return t.Frame == f }) ||
		slices.ContainsFunc(c.Tail, func(p Piece) bool { return p.Frame == f })
}

// hasPiece reports whether the restore point reads its log at p.From from p's frame.
func (c *Point) hasPiece(p Piece) bool {
	own, err := c.pieceAt(p.From)
	return err == nil && own.Frame == p.Frame
}

// table returns the table of a name, or nil. c may be nil.
func (c *Point) table(name string) *Table {
	for i := 0; c != nil && i < len(c.Tables); i++ {
		if c.Tables[i].Name == name {
			return &c.Tables[i]
		}
	}
	return nil
}

// encodeManifest returns the object of a restore point.
func (k codec) encodeManifest(c *Point) []byte {
	data, _ := json.Marshal(c) // it has only numbers and text
	return k.appendFrame(nil, manifestName(c.Number), data)
}

func parseManifest(data []byte, number int64) (*Point, error) {
	c := new(Point)
	err := json.Unmarshal(data, c)
	switch {
	case c.Version > version:
		return nil, errVersion
	case err != nil:
		return nil, err
	case c.Version != version || c.Number != number || c.Since < 1 || c.Since > number:
		return nil, fmt.Errorf("it is no manifest of restore point %d", number)
	}
	return c, cmp.Or(c.checkLog(), c.checkTables())
}

// checkLog fails unless the runs and the tail cover the log exactly.
func (c *Point) checkLog() error {
	fileSize := c.Shape.LogFileSize
	if fileSize < message.MinRecordSize || fileSize > maxLogFileSize || c.BlockSize < message.MinRecordSize || c.BlockSize > maxBlockSize {
		return fmt.Errorf("log files of %d bytes cannot have blocks of %d", fileSize, c.BlockSize)
	}
	if c.LogStart < 0 || c.LogStart%fileSize != 0 || c.LogEnd < c.LogStart || c.LogEnd >= logwalk.MaxPosition {
		return fmt.Errorf("no log reaches from %d to %d", c.LogStart, c.LogEnd)
	}
	at := c.LogStart
	for _, r := range c.Runs {
		if from, _ := c.blockAt(r.To); r.From != at || r.To <= at || from != r.To {
			return fmt.Errorf("the run from %d to %d does not follow %d", r.From, r.To, at)
		}
		at = r.To
	}
	if at != c.tailStart() {
		return fmt.Errorf("the blocks end at %d instead of %d", at, c.tailStart())
	}
	for _, p := range c.Tail {
		if p.From != at || p.To <= at || !p.fits(p.To-p.From) {
			return fmt.Errorf("the piece from %d to %d does not follow %d, or has no frame", p.From, p.To, at)
		}
		at = p.To
	}
	if at != c.LogEnd {
		return fmt.Errorf("the tail ends at %d instead of %d", at, c.LogEnd)
	}
	return nil
}

func (c *Point) checkTables() error {
	for _, t := range c.Tables {
		if !isTableName(t.Name) || t.Length < 0 || t.Length > maxTableSize || !t.fits(t.Length) {
			return fmt.Errorf("there can be no table %q of %d bytes", t.Name, t.Length)
		}
	}
	return nil
}

// fits reports whether a frame in a pack can hold content of that length.
func (f Frame) fits(length int64) bool {
	return f.Offset >= 0 && f.Size >= frameHeaderSize && f.Size <= maxFrameSize(length)
}
