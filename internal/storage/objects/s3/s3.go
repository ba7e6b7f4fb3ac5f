// Package s3 is the objects.Store in a bucket of Amazon S3 or a server with its protocol. It is
// apart from package objects so that the store does not link the client. minio-go signs and
// encodes the requests; retries, timeouts and the meaning of responses are decided here.
package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vnet"
)

const (
	// maxPrealloc bounds the memory that a response gets on the word of its header.
	maxPrealloc = 256 << 20
	maxCABundle = 16 << 20
)

type bucket struct {
	location
	transport http.RoundTripper
	keys      keyring

	probing base.Semaphore // a mutex: some servers take seconds over concurrent writes of one name
	proof   atomic.Pointer[proof]
	traces  *traces // nil but for a scratch folder

	// What responses have shown of the server.
	vendor           atomic.Pointer[vendor] // nil: none of those that differ from Amazon
	keepsFolders     atomic.Bool            // it lists a folder for a while after its last object
	listsByMarker    atomic.Bool            // it knows only the first version of ListObjects
	sawVersion       atomic.Bool            // an object had a version id
	deleteLeftMarker atomic.Pointer[bool]   // nil before the first deletion
}

// dialTimeout bounds connecting. The transport continues with that after its request has ended.
const dialTimeout = 30 * time.Second

// Open returns the store at a URL of the form s3://BUCKET/PREFIX?endpoint=URL&region=REGION, which
// docs/operate/archive.md#parameters-of-a-buckets-url describes. It makes no request, and does not look for credentials yet.
func Open(network vnet.Network, url string) (objects.Store, error) {
	b, err := open(network, url)
	if err != nil {
		return nil, err
	}
	return b, nil
}

func open(network vnet.Network, url string) (*bucket, error) {
	l, err := parseLocation(url)
	if err != nil {
		return nil, err
	}
	transport, err := newTransport()
	if err != nil {
		return nil, err
	}
	transport.DialContext = func(ctx context.Context, kind, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return vnet.OrOS(network).Dial(ctx, kind, addr)
	}
	b := newBucket(l, transport)
	if _, err := b.client(credentials.Value{}, transport); err != nil {
		return nil, fmt.Errorf("%s: %w", b, err)
	}
	return b, nil
}

func newBucket(l location, transport http.RoundTripper) *bucket {
	b := &bucket{
		location: l, transport: transport, probing: make(base.Semaphore, 1),
		keys: keyring{client: &http.Client{Transport: transport}, instance: l.instance, lock: make(chan struct{}, 1)},
	}
	b.vendor.Store(l.named)
	return b
}

func newTransport() (*http.Transport, error) {
	transport, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	transport.ResponseHeaderTimeout = 0 // an exchange has its watchdog
	// A connection that found no room among the idle ones would be closed, and cost a handshake for the next request.
	transport.MaxConnsPerHost, transport.MaxIdleConnsPerHost = objects.MaxConnections, objects.MaxConnections
	if file := os.Getenv("AWS_CA_BUNDLE"); file != "" {
		pem, err := vfs.ReadFile(vfs.OS(), file, maxCABundle)
		if err != nil {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
		}
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %s has no certificate in PEM format", file)
		}
	}
	return transport, nil
}

func (b *bucket) String() string { return b.text }

// call runs op if the name is legal, and names the object in its error.
func (b *bucket) call(verb, name string, op func() error) error {
	err := objects.CheckName(name)
	if err == nil {
		err = op()
	}
	if err != nil {
		return fmt.Errorf("%s %s in %s: %w", verb, name, b, err)
	}
	return nil
}

func (b *bucket) Create(ctx context.Context, name string, data []byte) error {
	return b.call("create", name, func() error {
		c, err := b.probe(ctx)
		if err != nil {
			return err
		}
		existed, err := b.put(ctx, name, data, c)
		if err == nil && !existed {
			// If the response is the first with a version id, the condition may have had no effect.
			_, err = b.probe(ctx)
		}
		if !existed {
			return err
		}
		// The object may be our own, from an attempt whose response was lost.
		have, err := b.read(ctx, name, 0, int64(len(data))+1)
		if errors.Is(err, objects.ErrNotFound) {
			return errors.New("the server has rejected the object as existing, and then has not found it; try again")
		}
		if err == nil && !bytes.Equal(have, data) {
			// Reads may be corrupted, and a writer that is told that it has lost gives up.
			if have, err = b.read(ctx, name, 0, int64(len(data))+1); err == nil && !bytes.Equal(have, data) {
				return objects.ErrExists
			}
		}
		return err
	})
}

// put writes an object unless one exists. The server checks the content against its MD5.
func (b *bucket) put(ctx context.Context, name string, data []byte, unless *condition) (existed bool, err error) {
	sum := md5.Sum(data)
	options := minio.PutObjectOptions{DisableContentSha256: true}
	if unless == standardCondition {
		options.SetMatchETagExcept(unless.value)
	}
	err = b.retryWith(ctx, unless, func(ctx context.Context, c *minio.Core) error {
		_, err := c.PutObject(ctx, b.bucket, b.prefix+name, bytes.NewReader(data), int64(len(data)), base64.StdEncoding.EncodeToString(sum[:]), "", options)
		return err
	})
	if refused(err).exists() {
		return true, nil
	}
	return false, err
}

func (b *bucket) Read(ctx context.Context, name string, off, n int64) (data []byte, err error) {
	err = b.call("read", name, func() error {
		data, err = b.read(ctx, name, off, n)
		return err
	})
	return data, err
}

func (b *bucket) read(ctx context.Context, name string, off, n int64) (data []byte, err error) {
	var options minio.GetObjectOptions
	switch {
	case off < 0:
		return nil, fmt.Errorf("the offset %d is negative", off)
	case n >= 0 && n < math.MaxInt64-off:
		options.Set("Range", fmt.Sprintf("bytes=%d-%d", off, off+max(n, 1)-1)) // a range cannot be empty
	case off > 0:
		options.Set("Range", fmt.Sprintf("bytes=%d-", off))
	}
	err = b.retry(ctx, func(ctx context.Context, c *minio.Core) error {
		body, info, header, err := c.GetObject(ctx, b.bucket, b.prefix+name, options)
		if err != nil {
			return err
		}
		defer body.Close()
		if b.keepsFolders.Load() && info.ETag == "" && info.Size == 0 {
			return final{objects.ErrNotFound} // it is a folder
		}
		data, err = readRange(body, header.Get("Content-Range"), info.Size, off, n)
		return err
	})
	switch r := refused(err); {
	case r.code == minio.NoSuchKey:
		return nil, objects.ErrNotFound
	case r.status == http.StatusRequestedRangeNotSatisfiable:
		return nil, nil // off is at or after the end
	case err != nil:
		return nil, err
	}
	return data, nil
}

// readRange returns n bytes from off on out of a response. That holds the range in contentRange,
// or else the whole object, whose size is -1 if the header does not have it.
func readRange(body io.Reader, contentRange string, size, off, n int64) ([]byte, error) {
	var first, last int64
	if contentRange != "" {
		if _, err := fmt.Sscanf(contentRange, "bytes %d-%d/%d", &first, &last, &size); err != nil || first != off || size < 0 {
			return nil, fmt.Errorf("the server has sent the range %.60q for the offset %d", contentRange, off)
		}
	}
	if n < 0 {
		n = math.MaxInt64
	}
	var data bytes.Buffer
	if size >= 0 {
		n = min(n, max(size-off, 0))
		data.Grow(int(min(n, maxPrealloc)) + bytes.MinRead)
	}
	if _, err := io.CopyN(io.Discard, body, off-first); err != nil && err != io.EOF {
		return nil, err
	}
	got, err := data.ReadFrom(io.LimitReader(body, n))
	isCutShort := size >= 0 && got < n
	if err != nil || isCutShort {
		return nil, fmt.Errorf("the response ends after %d bytes: %w", got, cmp.Or(err, io.ErrUnexpectedEOF))
	}
	return data.Bytes(), nil
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	return b.call("delete", name, func() error { return b.remove(ctx, name, "") })
}

// remove deletes an object, or one of its versions.
func (b *bucket) remove(ctx context.Context, name, versionID string) error {
	err := b.retry(ctx, func(ctx context.Context, c *minio.Core) error {
		return c.RemoveObject(ctx, b.bucket, b.prefix+name, minio.RemoveObjectOptions{VersionID: versionID})
	})
	if refused(err).code == minio.NoSuchKey {
		return nil
	}
	return err
}
