// Watches that stay on a member that can no longer report changes.

package main

import "context"

// watchWithoutPings cannot tell a frozen member from keys that do not change.
func watchWithoutPings(isWrong bool) {
	config := configuration()
	if isWrong {
		config.DialKeepAliveTime = 0
	}
	cache := newSettings(connect(config))
	forever(func() error { return cache.follow(withLeader()) })
}

// watchWithoutLeader stays on an isolated member, which still responds to pings.
func watchWithoutLeader(isWrong bool) {
	ctx := withLeader()
	if isWrong {
		ctx = context.Background()
	}
	cache := newSettings(connect(configuration()))
	forever(func() error { return cache.follow(ctx) })
}
