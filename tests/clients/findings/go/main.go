// Selects a program and its version, as in `programs exit wrong`, and has the code that they share.

package main

import (
	"context"
	"log"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	requestTimeout = 2 * time.Second
	backoff        = 500 * time.Millisecond
)

var programs = map[string]func(isWrong bool){
	"missed-change-now":          watchFromNow,
	"missed-change-compaction":   resumeAfterCompaction,
	"unguarded-write-mutex":      countUnderMutex,
	"not-recovered-watch":        watchOnce,
	"not-recovered-registration": registerOnce,
	"bad-member-frozen":          watchWithoutPings,
	"bad-member-isolated":        watchWithoutLeader,
	"exit":                       reportStatus,
	"service":                    func(bool) { serve() },
}

func main() {
	if len(os.Args) != 3 || programs[os.Args[1]] == nil {
		log.Fatal("usage: programs NAME wrong|right")
	}
	programs[os.Args[1]](os.Args[2] == "wrong")
}

func configuration() clientv3.Config {
	return clientv3.Config{
		Endpoints:            strings.Split(os.Getenv("ETCD_ENDPOINTS"), ","),
		DialTimeout:          5 * time.Second,
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 3 * time.Second,
	}
}

func connect(config clientv3.Config) *clientv3.Client {
	client, err := clientv3.New(config)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

// forever calls work again whenever it returns.
func forever(work func() error) {
	for {
		if err := work(); err != nil {
			log.Print(err)
		}
		time.Sleep(backoff)
	}
}

// idle stands for the rest of a program, which keeps running.
func idle() {
	for {
		time.Sleep(time.Hour)
	}
}

// do sends one request with a deadline.
func do(client *clientv3.Client, op clientv3.Op) (clientv3.OpResponse, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return client.Do(ctx, op)
}

// newSession grants the lease itself, because concurrency.NewSession would do so without a deadline.
func newSession(client *clientv3.Client, ttl int) (*concurrency.Session, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	lease, err := client.Grant(ctx, int64(ttl))
	if err != nil {
		return nil, err
	}
	return concurrency.NewSession(client, concurrency.WithLease(lease.ID), concurrency.WithTTL(ttl))
}
