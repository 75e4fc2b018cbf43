// Calls a Go recipe of release 0.6.0 as its manual says: in a loop, and with all endpoints.

package main

import (
	"context"
	"log"
	"os"
	"strings"
	"time"
)

// endpoints replaces the address in the manual's connect.
var endpoints = strings.Split(os.Getenv("ETCD_ENDPOINTS"), ",")

func main() {
	ctx := context.Background()
	client, err := connect()
	if err != nil {
		log.Fatal(err)
	}
	recipe := func() error {
		return runLocked(ctx, client, func() string {
			time.Sleep(500 * time.Millisecond) // Stands for the job.
			return time.Now().UTC().Format(time.RFC3339Nano)
		})
	}
	if os.Args[1] == "configuration" {
		if _, err := client.Put(ctx, "config/colour", "green"); err != nil {
			log.Fatal(err)
		}
		recipe = func() error {
			return watchPrefix(ctx, client, "config/", func(values map[string]string) { log.Print(values) })
		}
	}
	for ; ; time.Sleep(time.Second) {
		if err := recipe(); err != nil {
			log.Print(err)
		}
	}
}
