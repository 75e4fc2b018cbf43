// A status reporter for which any failed write is fatal.

package main

import (
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func reportStatus(isWrong bool) {
	client := connect(configuration())
	forever(func() error {
		_, err := do(client, clientv3.OpPut("status/worker", time.Now().UTC().Format(time.RFC3339)))
		if err != nil && isWrong {
			log.Fatal(err)
		}
		return err
	})
}
