package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/gantrymq/gantry/internal/storage/objects"
)

func (b *bucket) List(ctx context.Context, folder, after string) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		err := objects.CheckFolder(folder)
		if err == nil {
			err = b.list(ctx, b.prefix+folder, after, func(info objects.Info) bool { return yield(info, nil) })
		}
		if err != nil {
			yield(objects.Info{}, fmt.Errorf("list %q in %s: %w", folder, b, err))
		}
	}
}

// list yields the entries below prefix in order. Amazon sorts a folder with its final "/". Servers
// that keep directories sort it without, so that "a/" comes before "a-b", which may be on the next
// page. An entry is therefore yielded only when no later page can precede it in either order.
func (b *bucket) list(ctx context.Context, prefix, after string, yield func(objects.Info) bool) error {
	var pending []objects.Info
	var settled string
	var at cursor
	for n := objects.FirstPage; ; n = objects.NextPage(n) {
		page, err := b.page(ctx, prefix, startAfter(prefix, after), &at, "/", n)
		if err != nil {
			return err
		}
		previous := settled
		for _, info := range entries(page, prefix) {
			if info.Name < previous {
				return fmt.Errorf("the server lists %q after %q; one that does not sort its lists cannot be used", info.Name, previous)
			}
			settled = max(settled, strings.TrimSuffix(info.Name, "/"))
			if info.Name > after && info.Name > previous {
				pending = append(pending, info)
			}
		}
		slices.SortFunc(pending, func(a, b objects.Info) int { return strings.Compare(a.Name, b.Name) })
		pending = slices.Compact(pending)
		isSettled := func(info objects.Info) bool { return info.Name <= settled || !page.IsTruncated }
		for ; len(pending) > 0 && isSettled(pending[0]); pending = pending[1:] {
			empty, err := b.isEmptyFolder(ctx, prefix+pending[0].Name)
			if err != nil {
				return err
			}
			if !empty && !yield(pending[0]) {
				return nil
			}
		}
		if !page.IsTruncated {
			return nil
		}
		if page.NextContinuationToken == at.token {
			return errors.New("the server sends the same page again")
		}
		at.token = page.NextContinuationToken
	}
}

// startAfter returns the key after which to ask for the names that follow after. For "b-1" that
// is "a~", because the folder "b/" follows "b-1", but not in the order of every server.
func startAfter(prefix, after string) string {
	if after == "" {
		return ""
	}
	last := len(after) - 1
	if i := strings.IndexAny(after[1:], "%+-./"); i >= 0 {
		last = i
	}
	if c := after[last]; c > '0' && c <= 'z' {
		return prefix + after[:last] + string(c-1) + "~"
	}
	if after[last] == '0' {
		return prefix + after[:last] + ".~" // a "/" would name a folder
	}
	if last == 0 {
		return ""
	}
	return startAfter(prefix, after[:last])
}

func (b *bucket) isEmptyFolder(ctx context.Context, key string) (bool, error) {
	if !strings.HasSuffix(key, "/") || !b.keepsFolders.Load() {
		return false, nil
	}
	page, err := b.page(ctx, key, "", &cursor{}, "", 1)
	return len(page.Contents) == 0 && !page.IsTruncated, err
}

// A cursor says where a listing continues.
type cursor struct {
	token    string // empty for the first page
	byMarker bool   // the token is a marker of the first version of ListObjects
}

// page fetches a page. Huawei and Tencent document only the first version of ListObjects. A server
// that lacks the second rejects it, or takes it for the first and gives no token for the next page.
func (b *bucket) page(ctx context.Context, prefix, after string, at *cursor, delimiter string, limit int) (page minio.ListBucketV2Result, err error) {
	fetch := func(_ context.Context, c *minio.Core) (err error) {
		if at.byMarker {
			page, err = pageByMarker(c, b.bucket, prefix, cmp.Or(at.token, after), delimiter, limit)
		} else {
			page, err = c.ListObjectsV2(b.bucket, prefix, after, at.token, delimiter, limit)
		}
		switch {
		case page.IsTruncated && minio.ToErrorResponse(err).Code == minio.NotImplemented: // minio's word for it
			return final{errNoToken}
		case err == nil && page.Name != b.bucket:
			return errNotS3 // any XML would pass for an empty list
		}
		return err
	}
	if at.token == "" {
		at.byMarker = b.listsByMarker.Load()
	}
	err = b.retry(ctx, fetch)
	r := refused(err)
	isRejectedWithoutReason := r.status == http.StatusBadRequest && !r.explained
	lacksSecond := errors.Is(err, errNoToken) || r.unimplemented() || isRejectedWithoutReason
	if lacksSecond && at.token == "" && !at.byMarker {
		at.byMarker = true
		err = b.retry(ctx, fetch)
		b.listsByMarker.Store(err == nil)
	}
	return page, err
}

var errNoToken = errors.New("the server has cut a list short without a token for the rest")

// pageByMarker returns a page of the first version of ListObjects in the form of the second.
func pageByMarker(c *minio.Core, bucket, prefix, marker, delimiter string, limit int) (minio.ListBucketV2Result, error) {
	old, err := c.ListObjects(bucket, prefix, marker, delimiter, limit)
	page := minio.ListBucketV2Result{Name: old.Name, IsTruncated: old.IsTruncated, Contents: old.Contents, CommonPrefixes: old.CommonPrefixes}
	last := marker // a server may leave NextMarker out
	for _, object := range old.Contents {
		last = max(last, object.Key)
	}
	for _, folder := range old.CommonPrefixes {
		last = max(last, folder.Prefix)
	}
	page.NextContinuationToken = cmp.Or(old.NextMarker, last)
	return page, err
}

// entries returns the objects and folders of a page that have legal names.
func entries(page minio.ListBucketV2Result, prefix string) (infos []objects.Info) {
	add := func(key string, size int64) {
		name, ok := strings.CutPrefix(key, prefix)
		part := strings.TrimSuffix(name, "/")
		if ok && !strings.Contains(part, "/") && objects.CheckName(part) == nil {
			infos = append(infos, objects.Info{Name: name, Size: size})
		}
	}
	for _, object := range page.Contents {
		add(object.Key, object.Size)
	}
	for _, folder := range page.CommonPrefixes {
		add(folder.Prefix, 0)
	}
	return infos
}
