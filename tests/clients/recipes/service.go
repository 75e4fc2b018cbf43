// Runs Go recipes of docs/clients.md in loops. service.mjs describes the arguments and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	jobTime = 200 * time.Millisecond
	backoff = 500 * time.Millisecond
)

func report(recipe, event string) {
	fmt.Println(recipe, event, time.Now().UnixMicro())
}

// count increments a key, which would lose a successor's update without the guard.
func count(ctx context.Context, cli *clientv3.Client, guard clientv3.Cmp) error {
	resp, err := withRetries(ctx, func(ctx context.Context) (*clientv3.GetResponse, error) {
		return cli.Get(ctx, "count")
	})
	if err != nil {
		return err
	}
	last := 0
	for _, kv := range resp.Kvs {
		last, _ = strconv.Atoi(string(kv.Value))
	}
	time.Sleep(jobTime)
	return commitIf(ctx, cli, guard, clientv3.OpPut("count", strconv.Itoa(last+1)))
}

func main() {
	cli, err := connect()
	if err != nil {
		log.Fatal(err)
	}
	ctx, name := context.Background(), "go-"+os.Getenv("CORACLE_COPY")
	recipes := map[string]func() error{
		"watch": func() error {
			return watchPrefix(ctx, cli, "config/", func(values map[string]string) {
				report("watch", values["config/colour"])
			})
		},
		"lock": func() error {
			return runLocked(ctx, cli, func() string {
				report("lock", "begin")
				defer report("lock", "end")
				time.Sleep(jobTime)
				return name
			})
		},
		"lead": func() error {
			return lead(ctx, cli, name, func(ctx context.Context, guard clientv3.Cmp) {
				report("lead", "begin")
				defer report("lead", "end")
				if err := count(ctx, cli, guard); err != nil {
					log.Print(err)
				}
			})
		},
		"register": func() error { return register(ctx, cli, name) },
	}
	seed := func(ctx context.Context) (any, error) { return cli.Put(ctx, "config/colour", "green") }
	if _, err := withRetries(ctx, seed); err != nil {
		log.Fatal(err)
	}
	for _, word := range os.Args[1:] {
		go func(recipe func() error) {
			for ; ; time.Sleep(backoff) {
				if err := recipe(); err != nil {
					log.Print(err)
				}
			}
		}(recipes[word])
	}
	select {}
}
