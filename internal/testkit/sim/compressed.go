package sim

import (
	"bytes"
	"compress/gzip"
	"io"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/message"
)

// compress packs the body as a gRPC producer may. A server must keep the flag wherever the message goes.
func compress(m *pb.Message) {
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.HuffmanOnly) // the level is valid, and a Buffer does not fail
	_, _ = w.Write(m.Body)
	_ = w.Close()
	m.Body, m.SystemProperties.BodyEncoding = packed.Bytes(), pb.Encoding_GZIP
}

// gunzip returns a body that it cannot open as it is. The ledger then finds that nobody has sent it.
func gunzip(body []byte) []byte {
	r, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return body
	}
	plain, err := io.ReadAll(r)
	if err != nil {
		return body
	}
	return plain
}

// decompress is what a gRPC consumer does before its listener sees a message.
func decompress(m *pb.Message) *pb.Message {
	if m.SystemProperties.GetBodyEncoding() == pb.Encoding_GZIP {
		m.Body = gunzip(m.Body)
	}
	return m
}

// plainBody returns the body that the producer of a stored message had.
func plainBody(m message.Ext) []byte {
	if m.SysFlag&message.Compressed != 0 {
		return gunzip(m.Body)
	}
	return m.Body
}
