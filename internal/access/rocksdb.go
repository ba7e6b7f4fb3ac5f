package access

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/storage/rocksread"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// The RocksDB databases of a Java broker, beside statefile.Users.
const (
	usersDatabase = "users"
	aclsDatabase  = "acls"
)

// JavaUsers are the users and policies that a Java broker has left in RocksDB.
type JavaUsers struct{ all users }

// ReadJavaUsers reads the databases in dir, the directory config of a store. They count
// only until Gantry has had users there. After that they are out of date, and would bring
// back deleted users and old passwords.
func ReadJavaUsers(ctx context.Context, fsys vfs.FS, dir string) (JavaUsers, error) {
	for _, file := range []string{statefile.Users.Name, statefile.UsersOrigin.Name} {
		if _, err := fsys.Stat(filepath.Join(dir, file)); !errors.Is(err, fs.ErrNotExist) {
			return JavaUsers{}, err
		}
	}
	all := make(users)
	err := readDatabase(ctx, fsys, filepath.Join(dir, usersDatabase), all.add)
	if err == nil && len(all) > 0 {
		err = readDatabase(ctx, fsys, filepath.Join(dir, aclsDatabase), all.attach)
	}
	if err != nil {
		return JavaUsers{}, fmt.Errorf("read the Java broker's users and policies: %w; take the directories %s and %s from a stopped broker, or move them out of %s to go without them",
			err, usersDatabase, aclsDatabase, dir)
	}
	return JavaUsers{all}, nil
}

// readDatabase is readTable for a database.
func readDatabase[T any](ctx context.Context, fsys vfs.FS, dir string, add func(key string, value T) error) error {
	if ok, err := rocksread.Exists(fsys, dir); !ok {
		return err
	}
	db, err := rocksread.Open(fsys, dir)
	if err != nil {
		return err
	}
	return db.Scan(ctx, rocksread.Default, func(key, data []byte) error {
		var value T
		err := decodeJSON(data, &value)
		if err == nil {
			err = add(string(key), value)
		}
		if err != nil {
			return fmt.Errorf("%s: entry %q: %w; correct or delete it at the Java broker", dir, shorten(string(key)), err)
		}
		return nil
	})
}

// Len returns the number of users.
func (j JavaUsers) Len() int { return len(j.all) }

// Save writes users.json and acls.json into dir, unless there is no user. users.json comes
// last, so the databases are read again after a crash in between.
func (j JavaUsers) Save(fsys vfs.FS, dir string) error {
	c := Control{env: Env{FS: fsys, Dir: dir}}
	return c.replaceUsersLocked(nil, j.all)
}

func (c *Control) javaUsers() (JavaUsers, error) {
	if c.env.Dir == "" {
		return JavaUsers{}, nil
	}
	return ReadJavaUsers(context.Background(), c.env.FS, c.env.Dir)
}

// importJavaUsers saves the users of a Java broker as the server's own.
func (c *Control) importJavaUsers() error {
	java, err := c.javaUsers()
	if java.Len() == 0 {
		return err
	}
	if err := java.Save(c.env.FS, c.env.Dir); err != nil {
		return fmt.Errorf("save the Java broker's users and policies: %w", err)
	}
	c.env.Log.Info("the Java broker's users and policies were read from RocksDB; later changes are not written back", "users", java.Len(), "file", filepath.Join(c.env.Dir, statefile.Users.Name))
	return nil
}
