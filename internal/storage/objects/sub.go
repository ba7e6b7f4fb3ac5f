package objects

import (
	"context"
	"iter"
	"strings"
)

// Sub returns a folder of a store as a store of its own. The final "/" of folder may be left out.
func Sub(store Store, folder string) Store {
	if folder == "" {
		return store
	}
	return sub{store, strings.TrimSuffix(folder, "/") + "/"}
}

type sub struct {
	store  Store
	folder string
}

func (s sub) Create(ctx context.Context, name string, data []byte) error {
	return s.store.Create(ctx, s.folder+name, data)
}

func (s sub) Read(ctx context.Context, name string, off, n int64) ([]byte, error) {
	return s.store.Read(ctx, s.folder+name, off, n)
}

func (s sub) List(ctx context.Context, folder, after string) iter.Seq2[Info, error] {
	return s.store.List(ctx, s.folder+folder, after)
}

func (s sub) Recall(folder, after string, n int) []string {
	return Recall(s.store, s.folder+folder, after, n)
}

func (s sub) Lateness() Lateness {
	return LatenessOf(s.store).through(func(plain Store) Store { return sub{plain, s.folder} })
}

func (s sub) Versioned(ctx context.Context) (bool, error) { return Versioned(ctx, s.store) }

func (s sub) Delete(ctx context.Context, name string) error {
	return s.store.Delete(ctx, s.folder+name)
}

// String puts the folder at the end of the path, which in a bucket's URL is before the parameters.
func (s sub) String() string {
	place, parameters := s.store.String(), ""
	if i := strings.IndexByte(place, '?'); i >= 0 && strings.Contains(place[:i], "://") {
		place, parameters = place[:i], place[i:]
	}
	return strings.TrimSuffix(place, "/") + "/" + strings.TrimSuffix(s.folder, "/") + parameters
}
