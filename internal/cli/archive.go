package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/place"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// archive is the parent of the commands that read an archive.
func (a *app) archive() *cobra.Command {
	return group(&cobra.Command{
		Use:   "archive",
		Short: "List, check and export the archive of long-lived topics",
		Long: `The archive commands read the messages that brokers keep beyond their commit
logs. LOCATION is a broker's archiveLocation, a directory or s3://BUCKET/PREFIX,
or else a store directory, which stands for the archiveLocation of --config or
--set, and without one for its folder archive.

They change no archive, need no broker, and can run beside one. Those that read
exit with 1 when there is no archive that fits the flags.`,
		Example: "  gantry archive ls ./data\n  gantry archive verify 's3://messages/archive?region=eu-central-1'",
	}, a.archiveLs(), a.archiveVerify(), a.archiveExport(), a.archiveCheck())
}

// archiveFlags choose generations.
type archiveFlags struct {
	cmd                 *cobra.Command
	broker, generations string
}

// newArchiveFlags adds the flags, with --topic unless the command has it.
func newArchiveFlags(cmd *cobra.Command) *archiveFlags {
	f := &archiveFlags{cmd: cmd}
	if cmd.Flags().Lookup("topic") == nil {
		cmd.Flags().String("topic", "", "only the archives of `TOPIC`")
	}
	cmd.Flags().StringVar(&f.broker, "broker", "", "only the archives of the broker `NAME`")
	cmd.Flags().StringVar(&f.generations, "generation", "", "only the generation `ID`, or those in a topic's archive.id, NEW:OLD")
	return f
}

func (f *archiveFlags) selection() (archive.Selection, error) {
	for _, flag := range []string{"topic", "broker", "generation"} {
		if f.cmd.Flags().Changed(flag) && f.cmd.Flag(flag).Value.String() == "" {
			return archive.Selection{}, usagef("--%s is empty", flag)
		}
	}
	only := archive.Selection{Broker: f.broker, Topic: f.cmd.Flag("topic").Value.String()}
	if f.generations != "" {
		only.IDs = strings.Split(strings.TrimPrefix(f.generations, ":"), ":")
	}
	for _, id := range only.IDs {
		if !archive.IsID(id) {
			return only, usagef("--generation %q is not an id that gantry archive ls shows", id)
		}
	}
	return only, nil
}

// surveyArchive returns the chosen generations, of which there is at least one. Those that
// --generation names come in its order.
func (a *app) surveyArchive(ctx context.Context, location string, f *archiveFlags) ([]*archive.Surveyed, error) {
	only, err := f.selection()
	if err != nil {
		return nil, err
	}
	if location, err = a.archiveLocation(location); err != nil {
		return nil, err
	}
	store, err := a.openArchive(location)
	if err != nil {
		return nil, err
	}
	all, err := archive.Survey(ctx, store, only)
	if err == nil && len(all) < max(len(only.IDs), 1) && objects.AwaitLag(ctx, store) {
		all, err = archive.Survey(ctx, store, only)
	}
	if err != nil {
		return nil, failed(err)
	}
	for _, id := range only.IDs {
		if !slices.ContainsFunc(all, func(g *archive.Surveyed) bool { return g.ID == id }) {
			return nil, &exitError{exitFound, fmt.Errorf("%s has no generation %s that fits the flags", store, id)}
		}
	}
	if len(all) == 0 {
		return nil, &exitError{exitFound, fmt.Errorf("%s has no archive, or none that fits the flags", store)}
	}
	slices.SortStableFunc(all, func(x, y *archive.Surveyed) int { return slices.Index(only.IDs, x.ID) - slices.Index(only.IDs, y.ID) })
	return all, nil
}

// archiveLocation replaces a store directory by the setting archiveLocation, if there is one.
func (a *app) archiveLocation(given string) (string, error) {
	if dir, ok := place.Directory(given); !ok || !a.isStoreDir(dir) {
		return given, nil
	}
	src, err := a.settings()
	if err != nil {
		return "", err
	}
	location, err := settings.ArchiveLocation.From(src)
	if err != nil {
		return "", usagef("archiveLocation: %v", err)
	}
	return cmp.Or(location, given), nil
}

func (a *app) openArchive(location string) (objects.Store, error) {
	dir, ok := place.Directory(location)
	if !ok {
		store, err := a.openLocation(location)
		if err != nil {
			return nil, usagef("%v", err)
		}
		return store, nil
	}
	if _, err := a.fs.List(dir); err != nil {
		return nil, failed(err)
	}
	if a.isStoreDir(dir) {
		dir = filepath.Join(dir, archive.DefaultDir)
		if _, err := a.fs.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			return nil, &exitError{exitFound, fmt.Errorf("the store has no archive in %s; if its broker has an archiveLocation, give that", dir)}
		}
	}
	return objects.Dir(a.fs, dir), nil
}

// isStoreDir looks for a store's own files, because in an archive any folder may be a broker's.
func (a *app) isStoreDir(dir string) bool {
	return slices.ContainsFunc([]string{"checkpoint", "lock", statefile.Topics.Rel()}, func(name string) bool {
		e, err := a.fs.Stat(filepath.Join(dir, name))
		return err == nil && !e.IsDir()
	})
}

// noteArchiveDamage tells what a survey has met, and reports whether there was any.
func (a *app) noteArchiveDamage(all []*archive.Surveyed) (damaged bool) {
	note := func(err error) {
		if err != nil {
			a.note("%v; gantry archive verify lists all problems", err)
			damaged = true
		}
	}
	for _, g := range all {
		note(g.Damage)
		for _, q := range g.Queues {
			note(q.Damage)
		}
	}
	return damaged
}

// noteArchive is for a command that has found nothing in the log of a store. "" means any topic.
func (a *app) noteArchive(dir, topic string) {
	if ids := a.archiveIDs(dir); ids[topic] != "" || topic == "" && len(ids) > 0 {
		a.note("only the commit log was read; gantry archive export finds older messages")
	}
}

// archiveIDs returns the attribute archive.id of the store's topics that have it.
func (a *app) archiveIDs(dir string) map[string]string {
	ids, _ := a.loadArchiveIDs(dir) // store verify reports a corrupt file
	return ids
}

func (a *app) loadArchiveIDs(dir string) (map[string]string, error) {
	ids := make(map[string]string)
	_, _, err := javajson.Load(a.fs, statefile.Topics.PathIn(dir), func(t derive.TopicAttributes) {
		for name, c := range t.Topics {
			if id := c.Attributes[metadata.AttrArchiveID]; id != "" {
				ids[name] = id
			}
		}
	})
	return ids, err
}
