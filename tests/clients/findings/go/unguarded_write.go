// A counter under concurrency.Mutex, whose holder trusts that it still has the lock when it writes.

package main

import (
	"context"
	"errors"
	"log"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func countUnderMutex(isWrong bool) {
	client := connect(configuration())
	forever(func() error { return count(client, 5, !isWrong) })
}

// count takes the lock repeatedly, until its session is lost.
func count(client *clientv3.Client, ttl int, isGuarded bool) error {
	session, err := newSession(client, ttl)
	if err != nil {
		return err
	}
	defer session.Close()
	// Lock would keep waiting after the session has ended.
	ctx, cancel := context.WithCancel(withLeader())
	defer cancel()
	go func() { <-session.Done(); cancel() }()
	for ; ctx.Err() == nil; time.Sleep(backoff) {
		mutex := concurrency.NewMutex(session, "locks/invoices")
		if err := mutex.Lock(ctx); err != nil {
			log.Print(err)
			continue
		}
		var guards []clientv3.Cmp
		if isGuarded {
			guards = append(guards, mutex.IsOwner())
		}
		if err := increment(client, guards); err != nil {
			return err
		}
		if err := unlock(mutex); err != nil {
			return err
		}
	}
	return errors.New("the session has ended")
}

func increment(client *clientv3.Client, guards []clientv3.Cmp) error {
	const key = "invoices/last"
	response, err := do(client, clientv3.OpGet(key))
	if err != nil {
		return err
	}
	last := 0
	for _, kv := range response.Get().Kvs {
		if last, err = strconv.Atoi(string(kv.Value)); err != nil {
			return err
		}
	}
	time.Sleep(500 * time.Millisecond) // Stands for the work on the invoice.
	write := clientv3.OpPut(key, strconv.Itoa(last+1))
	if len(guards) == 0 {
		_, err = do(client, write)
		return err
	}
	response, err = do(client, clientv3.OpTxn(guards, []clientv3.Op{write}, nil))
	if err == nil && !response.Txn().Succeeded {
		return errors.New("the lock was lost")
	}
	return err
}

func unlock(mutex *concurrency.Mutex) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return mutex.Unlock(ctx)
}
