// Package redisclient speaks to Redis: primary discovery, keyspace notifications and replicated writes.
package redisclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// Discovery finds the primary by asking each server for its ROLE. Unlike Sentinel, it cannot detect split brain.
type Discovery struct {
	Addrs    []string
	Password string
}

// CommandTimeout is how long a server may take to respond before it counts as hung.
const CommandTimeout = 2 * time.Second

// Options returns the client options for one server.
func (d *Discovery) Options(addr string) *redis.Options {
	return &redis.Options{
		Addr:     addr,
		Password: d.Password,
		// Callers retry after discovering the primary. go-redis would retry on the same server.
		MaxRetries:            -1,
		DialerRetries:         1,
		DialTimeout:           CommandTimeout,
		ReadTimeout:           CommandTimeout,
		WriteTimeout:          CommandTimeout,
		ContextTimeoutEnabled: true,
		PoolSize:              4,
		// Only managed Redis services support these.
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
		DisableIdentity:          true,
	}
}

var errNoPrimary = errors.New("no server is the primary")

// primary returns the first server to report that role. It asks concurrently, since a server may hang.
func (d *Discovery) primary(ctx context.Context) (string, error) {
	type reply struct {
		addr, role string
		err        error
	}
	ctx, cancel := context.WithTimeout(ctx, CommandTimeout)
	defer cancel()
	replies := make(chan reply, len(d.Addrs))
	for _, addr := range d.Addrs {
		go func() {
			role, err := d.role(ctx, addr)
			replies <- reply{addr, role, err}
		}()
	}
	err := errNoPrimary
	for range d.Addrs {
		r := <-replies
		if r.role == "master" {
			return r.addr, nil
		}
		if r.err != nil {
			err = fmt.Errorf("%w; %w", err, r.err)
		}
	}
	return "", err
}

func (d *Discovery) role(ctx context.Context, addr string) (string, error) {
	client := redis.NewClient(d.Options(addr))
	defer client.Close()
	reply, err := client.Do(ctx, "ROLE").Slice()
	if err != nil || len(reply) == 0 {
		return "", err
	}
	role, _ := reply[0].(string)
	return role, nil
}
