// Caches whose watches skip a change.

package main

import (
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// watchFromNow misses what changes between its read and its watch.
func watchFromNow(isWrong bool) {
	cache := newSettings(connect(configuration()))
	forever(func() error {
		if err := cache.load(); err != nil {
			return err
		}
		if isWrong {
			return cache.watch(withLeader(), 0)
		}
		return cache.watch(withLeader(), cache.revision+1)
	})
}

// resumeAfterCompaction skips to the current revision when the one that it needs is compacted.
func resumeAfterCompaction(isWrong bool) {
	cache := newSettings(connect(configuration()))
	forever(func() error {
		if cache.values == nil {
			if err := cache.load(); err != nil {
				return err
			}
		}
		err := cache.watch(withLeader(), cache.revision+1)
		if !errors.Is(err, rpctypes.ErrCompacted) {
			return err
		}
		if !isWrong {
			return cache.load()
		}
		response, err := do(cache.client, clientv3.OpGet("health"))
		if err == nil {
			cache.revision = response.Get().Header.Revision
		}
		return err
	})
}
