// The clients' faults, for which etcd has no equivalent.

package faults

import (
	"fmt"
	"sort"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func TestDisconnect(t *testing.T) {
	c := startCoracle(t)
	client, writer := c.connect(c.endpoints[0]), c.connect(c.direct...)
	end, watch := c.stream(client), c.watch(c.ctx, client)

	c.fault("disconnect", arguments{})
	c.expect("an open stream", end(), "Unavailable")
	c.put(writer, "1")
	c.expect("a watch", watch.next(c.ctx), "1")

	// These events are lost with the connection, so the client must ask for them again.
	c.fault("cut-off", arguments{})
	c.put(writer, "2")
	c.put(writer, "3")
	c.fault("disconnect", arguments{})
	c.fault("heal", arguments{})
	c.put(writer, "4")
	for _, value := range []string{"2", "3", "4"} {
		c.expect("a resumed watch", watch.next(c.ctx), value)
	}
}

func TestCutOff(t *testing.T) {
	c := startCoracle(t)
	client, writer := c.connect(c.endpoints[0]), c.connect(c.direct...)
	watch := c.watch(c.ctx, client)

	c.fault("cut-off", arguments{Member: c.endpoints[0]})
	c.put(writer, "after")
	c.expect("a read", get(c.within(patience), client, "key"), silent)
	c.expect("a new client", get(c.within(patience), c.connect(c.endpoints[0]), "key"), silent)
	c.expect("a watch", watch.next(c.within(patience)), silent)
	c.expect("a read from another member", get(c.ctx, c.connect(c.endpoints[1]), "key"), "after")

	c.fault("heal", arguments{})
	c.expect("a watch, after healing", watch.next(c.ctx), "after")
	c.expect("a read, after healing", get(c.ctx, client, "key"), "after")
}

// TestLatency compares the delay between the members; this one needs none of them.
func TestLatencyOfClients(t *testing.T) {
	c := startCoracle(t)
	c.seed("value")
	client, local := c.connect(c.endpoints[0]), clientv3.WithSerializable()
	c.expect("a read before", get(c.ctx, client, "key", local), "value")

	c.fault("latency", arguments{Member: c.endpoints[0], Ms: 200})
	began := time.Now()
	c.expect("a serializable read", get(c.ctx, client, "key", local), "value")
	// A lower bound holds on a machine of any speed.
	if took := time.Since(began); took < 400*time.Millisecond {
		t.Errorf("a round trip took only %v", took)
	}
}

func TestLoseResponse(t *testing.T) {
	c := startCoracle(t)
	client, other := c.connect(c.copies[0]...), c.connect(c.copies[1]...)
	never := clientv3.Compare(clientv3.Version("key"), ">", 0)

	c.fault("lose-response", arguments{Prefix: "key", Copy: 1})
	c.expect("a write elsewhere", outcome(client.Put(c.ctx, "other", "")), ok)
	c.expect("another copy's write", outcome(other.Put(c.ctx, "key-2", "")), ok)
	guarded := client.Txn(c.ctx).If(never).Then(clientv3.OpPut("key", ""))
	c.expect("a failed comparison", outcome(guarded.Commit()), ok)
	c.expect("the write", outcome(client.Put(c.ctx, "key", "applied")), timedOut)

	stored, err := client.Get(c.ctx, "key")
	c.must(err)
	if len(stored.Kvs) != 1 || string(stored.Kvs[0].Value) != "applied" || stored.Kvs[0].Version != 1 {
		t.Errorf("want the write applied exactly once, got %v", stored.Kvs)
	}
	c.expect("the next write", outcome(client.Put(c.ctx, "key", "")), ok)
}

func TestExpireLease(t *testing.T) {
	c := startCoracle(t)
	client := c.connect(c.endpoints...)
	session := func(client *clientv3.Client) *concurrency.Session {
		session, err := concurrency.NewSession(client, concurrency.WithTTL(10))
		c.must(err)
		return session
	}
	// It shares the holder's keep-alive stream, and without renewals would expire first.
	bystander := session(client)
	holder := session(client)
	held := concurrency.NewMutex(holder, "job")
	c.must(held.Lock(c.ctx))
	wanted, locked := concurrency.NewMutex(session(c.connect(c.endpoints...)), "job"), make(chan error, 1)
	go func() { locked <- wanted.Lock(c.ctx) }()
	c.eventually("the waiter has queued", func() bool {
		queue, err := client.Get(c.ctx, "job/", clientv3.WithPrefix())
		c.must(err)
		return queue.Count == 2
	})

	c.fault("expire-lease", arguments{Prefix: "job/"})
	c.expect("the holder's key", get(c.ctx, client, held.Key()), "no key")
	c.expect("the waiter's lock", describe(<-locked), ok)
	select {
	case <-holder.Done():
	case <-c.ctx.Done():
		t.Fatal("the holder's session has not ended")
	}
	write, err := client.Txn(c.ctx).If(held.IsOwner()).Then(clientv3.OpPut("key", "stale")).Commit()
	c.must(err)
	c.expect("the former holder's guard", fmt.Sprint(write.Succeeded), "false")
	c.expect("the other lease", outcome(client.KeepAliveOnce(c.ctx, bystander.Lease())), ok)
	select {
	case <-bystander.Done():
		t.Error("the client's other session has ended")
	default:
	}
}

func TestCompact(t *testing.T) {
	c := startCoracle(t)
	client := c.connect(c.copies[0]...)
	watch, spared := c.watch(c.ctx, client), c.watch(c.ctx, c.connect(c.copies[1]...))
	// The watches are as current as they can be.
	c.put(client, "before")
	c.expect("a watch before", watch.next(c.ctx), "before")
	c.expect("another copy's watch before", spared.next(c.ctx), "before")

	c.fault("compact", arguments{Copy: 1})
	c.expect("a watch", watch.next(c.ctx), describe(rpctypes.ErrCompacted))
	c.expect("its channel", watch.next(c.ctx), "closed")
	c.expect("a read", get(c.ctx, client, "key"), "before")
	renewed := c.watch(c.ctx, client)
	c.put(c.connect(c.direct...), "after")
	c.expect("a new watch", renewed.next(c.ctx), "after")
	c.expect("another copy's watch", spared.next(c.ctx), "after")
}

func TestReset(t *testing.T) {
	c := startCoracle(t)
	c.seed("before")
	client := c.connect(c.endpoints[0])
	lease, err := client.Grant(c.ctx, 600)
	c.must(err)
	healthy, cutOff := c.watch(c.ctx, client), c.watch(c.ctx, c.connect(c.copies[1][0]))
	c.fault("crash", arguments{Member: c.endpoints[1]})
	c.fault("isolate", arguments{Member: c.endpoints[2]})
	c.fault("cut-off", arguments{Copy: 2})
	c.fault("lose-response", arguments{})

	c.fault("reset", arguments{})
	c.expectEverywhere("no key")
	renewal := outcome(client.KeepAliveOnce(c.ctx, lease.ID))
	c.expect("a keep-alive", renewal, describe(rpctypes.ErrLeaseNotFound))
	c.put(client, "after")
	for _, value := range []string{"deleted", "after"} {
		c.expect("an open watch", healthy.next(c.ctx), value)
		c.expect("a watch that was cut off", cutOff.next(c.ctx), value)
	}
}

func TestDiscoveryDoesNotBypassFaults(t *testing.T) {
	c := startCoracle(t)
	c.seed("value")
	sorted := func(endpoints []string) string {
		endpoints = append([]string(nil), endpoints...)
		sort.Strings(endpoints)
		return strings.Join(endpoints, ",")
	}
	var clients []*clientv3.Client
	for _, own := range c.copies {
		config := configuration(own[0])
		config.AutoSyncInterval = 100 * time.Millisecond
		client := c.connectWith(config)
		c.eventually("it has discovered the members", func() bool { return len(client.Endpoints()) > 1 })
		c.expect("the discovered endpoints", sorted(client.Endpoints()), sorted(own))
		clients = append(clients, client)
	}

	c.fault("cut-off", arguments{Copy: 2})
	// The client's round robin tries each member.
	for range c.endpoints {
		c.expect("the first copy", get(c.ctx, clients[0], "key"), "value")
		c.expect("the second copy", get(c.within(patience), clients[1], "key"), silent)
	}
	c.fault("heal", arguments{})
	for range c.endpoints {
		c.fault("lose-response", arguments{Copy: 2})
		c.expect("the first copy's write", outcome(clients[0].Put(c.ctx, "key", "")), ok)
		c.expect("the second copy's write", outcome(clients[1].Put(c.ctx, "key", "")), timedOut)
	}
}
