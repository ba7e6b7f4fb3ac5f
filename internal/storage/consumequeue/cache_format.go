package consumequeue

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"
)

// The CacheFile, with big-endian integers:
//
//	file:  magic (4), key (8), topics, CRC-32 of all before (4)
//	topic: length of the name (1), length of the entry (4), name, entry
//	entry: stamp (8), queues
//	queue: id, start of the first file, files, file size, the four bounds (8 each)
const (
	cacheMagic      = "GQC1"
	cachedTopicHead = 5
	cachedQueueSize = 64
	maxCacheSize    = 256 << 20
	maxCachedFiles  = 1 << 16 // of one topic; bounds the memory for an entry
)

// cache has the topics of the file, sorted by name.
type cache []cachedTopic

type cachedTopic struct{ name, entry []byte }

func cacheHead(key uint64) []byte { return binary.BigEndian.AppendUint64([]byte(cacheMagic), key) }

// encodeCache encodes the topics that have a stamp.
func encodeCache(key uint64, topics []listedTopic) []byte {
	be, b := binary.BigEndian, cacheHead(key)
	for _, topic := range topics {
		if topic.stamp == 0 {
			continue
		}
		name := topic.name
		b = be.AppendUint32(append(b, byte(len(name))), uint32(8+cachedQueueSize*len(topic.queues)))
		b = be.AppendUint64(append(b, name...), topic.stamp)
		for _, l := range topic.queues {
			first, c := l.files[0], l.cached
			for _, n := range [...]int64{int64(l.id), first.start, int64(len(l.files)), first.size, c.min, c.end, c.minPhysical, c.maxPhysical} {
				b = be.AppendUint64(b, uint64(n))
			}
		}
	}
	return be.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// decodeCache returns nil for a file that is corrupt or has another key.
func decodeCache(data []byte, key uint64) cache {
	be, end := binary.BigEndian, len(data)-crc32.Size
	b, ok := bytes.CutPrefix(data[:max(end, 0)], cacheHead(key))
	if !ok || be.Uint32(data[end:]) != crc32.ChecksumIEEE(data[:end]) {
		return nil
	}
	c := make(cache, 0, len(b)/cachedQueueSize)
	for len(b) >= cachedTopicHead {
		name, entry := int64(b[0]), int64(be.Uint32(b[1:]))
		if b = b[cachedTopicHead:]; name+entry > int64(len(b)) {
			return nil
		}
		c = append(c, cachedTopic{b[:name], b[name : name+entry]})
		b = b[name+entry:]
	}
	return c
}

// decodeTopic returns a topic without a stamp for an entry that makes no sense.
func decodeTopic(entry []byte) (topic listedTopic) {
	if len(entry) < cachedQueueSize || len(entry)%cachedQueueSize != 8 {
		return listedTopic{}
	}
	next := func() int64 {
		n := binary.BigEndian.Uint64(entry)
		entry = entry[8:]
		return int64(n)
	}
	topic.stamp = uint64(next())
	for room := int64(maxCachedFiles); len(entry) > 0; {
		id, start, files, size := next(), next(), next(), next()
		if files < 1 || files > room || start < 0 || size < UnitSize || size > (math.MaxInt64-start)/files {
			return listedTopic{}
		}
		room -= files
		l := listedQueue{id: int32(id), files: make([]listed, files), cached: bounds{next(), next(), next(), next()}}
		for i := range files {
			l.files[i] = listed{start + i*size, size}
		}
		topic.queues = append(topic.queues, l)
	}
	return topic
}
