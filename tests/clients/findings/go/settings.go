// A cache of the keys in config/, which the programs with watches keep up to date.

package main

import (
	"context"
	"errors"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const settingsPrefix = "config/"

type settings struct {
	client *clientv3.Client
	values map[string]string
	// revision is the one that values reflects.
	revision int64
}

// newSettings stores a default first, because the test can only rewrite a key that exists.
func newSettings(client *clientv3.Client) *settings {
	const key = settingsPrefix + "colour"
	isMissing := []clientv3.Cmp{clientv3.Compare(clientv3.Version(key), "=", 0)}
	create := clientv3.OpTxn(isMissing, []clientv3.Op{clientv3.OpPut(key, "green")}, nil)
	for {
		_, err := do(client, create)
		if err == nil {
			return &settings{client: client}
		}
		log.Print(err)
		time.Sleep(backoff)
	}
}

func (s *settings) load() error {
	response, err := do(s.client, clientv3.OpGet(settingsPrefix, clientv3.WithPrefix()))
	if err != nil {
		return err
	}
	s.values, s.revision = map[string]string{}, response.Get().Header.Revision
	for _, kv := range response.Get().Kvs {
		s.values[string(kv.Key)] = string(kv.Value)
	}
	return nil
}

// watch applies the changes from the revision start, or from now if that is 0, until it fails.
func (s *settings) watch(ctx context.Context, start int64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for batch := range s.client.Watch(ctx, settingsPrefix, clientv3.WithPrefix(), clientv3.WithRev(start)) {
		if err := batch.Err(); err != nil {
			return err
		}
		for _, event := range batch.Events {
			if event.Type == clientv3.EventTypeDelete {
				delete(s.values, string(event.Kv.Key))
			} else {
				s.values[string(event.Kv.Key)] = string(event.Kv.Value)
			}
			s.revision = event.Kv.ModRevision
		}
		log.Printf("settings at revision %d: %v", s.revision, s.values)
	}
	return errors.New("the watch was closed")
}

// follow reads the settings, and watches them without a gap.
func (s *settings) follow(ctx context.Context) error {
	if err := s.load(); err != nil {
		return err
	}
	return s.watch(ctx, s.revision+1)
}

// withLeader is the context for calls that would otherwise wait forever on an isolated member.
func withLeader() context.Context {
	return clientv3.WithRequireLeader(context.Background())
}
