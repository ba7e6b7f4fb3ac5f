package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

// profileAddr is the HTTP port of a Gantry whose setup has profiles.
const profileAddr = brokerHost + ":18080"

// profile writes a CPU profile of Gantry under a load, which it runs for about so long.
func profile(ctx context.Context, file string, d time.Duration, run func(time.Duration) (bench.Result, error)) error {
	d = max(d.Round(time.Second), time.Second)
	fetched := make(chan error, 1)
	go func() {
		fetched <- fetch(ctx, fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%.0f", profileAddr, d.Seconds()), file)
	}()
	_, err := run(d)
	return errors.Join(err, <-fetched)
}

func fetch(ctx context.Context, url, file string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Close = true // the next turn has another server
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", url, resp.Status, body)
	}
	return writeFile(file, body)
}
