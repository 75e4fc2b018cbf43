// A correct service with a watch, a registration and a lock, which must pass every fault.

package main

const serviceTTL = 10

func serve() {
	client := connect(configuration())
	cache := newSettings(client)
	go forever(func() error { return cache.follow(withLeader()) })
	go forever(func() error { return register(client, serviceTTL) })
	forever(func() error { return count(client, serviceTTL, true) })
}
