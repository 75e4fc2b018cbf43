// Programs that set up a watch or a registration once, and keep running without it.

package main

import (
	"errors"
	"log"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func watchOnce(isWrong bool) {
	cache := newSettings(connect(configuration()))
	if isWrong {
		go func() { log.Print(cache.follow(withLeader())) }()
	} else {
		go forever(func() error { return cache.follow(withLeader()) })
	}
	idle()
}

func registerOnce(isWrong bool) {
	client := connect(configuration())
	if isWrong {
		go func() { log.Print(register(client, 5)) }()
	} else {
		go forever(func() error { return register(client, 5) })
	}
	idle()
}

// register returns when its lease is lost.
func register(client *clientv3.Client, ttl int) error {
	session, err := newSession(client, ttl)
	if err != nil {
		return err
	}
	defer session.Close()
	name := "host-" + os.Getenv("CORACLE_COPY")
	put := clientv3.OpPut("services/api/"+name, name+":8080", clientv3.WithLease(session.Lease()))
	if _, err := do(client, put); err != nil {
		return err
	}
	<-session.Done()
	return errors.New("the registration's lease was lost")
}
