// The members' faults. Each test runs against Coracle and etcd, with the same expectations.

package faults

import (
	"fmt"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func onBoth(t *testing.T, scenario func(*cluster)) {
	t.Parallel()
	t.Run("coracle", func(t *testing.T) { scenario(startCoracle(t)) })
	t.Run("etcd", func(t *testing.T) { scenario(startEtcd(t)) })
}

// seed writes a value, and waits until each member has applied it.
func (c *cluster) seed(value string) {
	c.Helper()
	c.put(c.connect(c.endpoints...), value)
	c.expectEverywhere(value)
}

func (c *cluster) expectEverywhere(value string) {
	c.Helper()
	for _, endpoint := range c.endpoints {
		c.expect("a read from "+endpoint, get(c.ctx, c.connect(endpoint), "key"), value)
	}
}

// watchThatCanMove starts on the configuration's only member, and then learns the others.
func (c *cluster) watchThatCanMove(config clientv3.Config) *watch {
	client := c.connectWith(config)
	watch := c.watch(c.ctx, client)
	client.SetEndpoints(c.endpoints...)
	return watch
}

func TestCrash(t *testing.T) {
	onBoth(t, func(c *cluster) {
		c.seed("before")
		roles := c.roles()
		client := c.connect(roles.leader)
		end, watch := c.stream(client), c.watchThatCanMove(configuration(roles.leader))

		c.fault("crash", arguments{Member: roles.leader})
		c.expect("a new connection", dial(roles.leader), "refused")
		c.expect("an open stream", end(), "Unavailable")
		c.expect("a read from the member", get(c.within(patience), client, "key"), silent)
		everywhere := c.connect(c.endpoints...)
		c.expect("a read from any member", get(c.ctx, everywhere, "key"), "before")
		c.put(everywhere, "after")
		c.expect("a watch that can move", watch.next(c.ctx), "after")
	})
}

func TestRestart(t *testing.T) {
	onBoth(t, func(c *cluster) {
		roles := c.roles()
		client, other := c.connect(roles.leader), c.connect(roles.followers[0])
		lease, err := client.Grant(c.ctx, 600)
		c.must(err)
		end, watch := c.stream(client), c.watch(c.ctx, client)

		c.fault("restart", arguments{Member: roles.leader})
		c.expect("an open stream", end(), "Unavailable")
		c.put(other, "restarted")
		c.expect("a watch", watch.next(c.ctx), "restarted")

		c.fault("crash", arguments{Member: roles.leader})
		c.put(other, "missed")
		c.fault("restart", arguments{Member: roles.leader})
		c.expect("a new connection", dial(roles.leader), "accepted")
		c.expect("a watch after a crash", watch.next(c.ctx), "missed")
		c.expect("a read", get(c.ctx, client, "key"), "missed")
		c.expect("a keep-alive", outcome(client.KeepAliveOnce(c.ctx, lease.ID)), ok)
	})
}

func TestFreeze(t *testing.T) {
	onBoth(t, func(c *cluster) {
		c.seed("before")
		roles := c.roles()
		client, pinging := c.connect(roles.leader), configuration(roles.leader)
		// gRPC's shortest interval.
		pinging.DialKeepAliveTime, pinging.DialKeepAliveTimeout = 10*time.Second, 3*time.Second
		withPings := c.watchThatCanMove(pinging)
		withoutPings := c.watchThatCanMove(configuration(roles.leader))
		end := c.stream(c.connectWith(pinging))

		c.fault("freeze", arguments{Member: roles.leader})
		c.expect("a new connection", dial(roles.leader), "accepted")
		read := get(c.within(patience), client, "key", clientv3.WithSerializable())
		c.expect("a serializable read", read, silent)
		c.put(c.connect(roles.followers...), "after")
		c.expect("a stream with pings", end(), "Unavailable")
		c.expect("a watch with pings", withPings.next(c.ctx), "after")
		c.expect("a watch without pings", withoutPings.next(c.within(patience)), silent)

		c.fault("heal", arguments{})
		c.expect("a watch without pings, after healing", withoutPings.next(c.ctx), "after")
	})
}

func TestIsolate(t *testing.T) {
	onBoth(t, func(c *cluster) {
		c.seed("before")
		roles := c.roles()
		c.expectMinority(roles.leader, roles.followers, func() {
			c.fault("isolate", arguments{Member: roles.leader})
		})
	})
}

func TestPartition(t *testing.T) {
	onBoth(t, func(c *cluster) {
		c.seed("before")
		roles := c.roles()
		majority := []string{roles.leader, roles.followers[0]}
		c.expectMinority(roles.followers[1], majority, func() {
			c.fault("partition", arguments{Groups: [][]string{majority}})
		})

		c.fault("partition", arguments{Groups: [][]string{c.endpoints[:1], c.endpoints[1:2]}})
		for _, endpoint := range c.endpoints {
			client := c.connect(endpoint)
			c.expect("a read without a quorum", get(c.within(patience), client, "key"), silent)
			read := get(c.ctx, client, "key", clientv3.WithSerializable())
			c.expect("a serializable read without a quorum", read, "after")
		}
	})
}

// expectMinority checks a member that `separate` cuts off from the majority, and heals it.
func (c *cluster) expectMinority(member string, majority []string, separate func()) {
	client, requiring := c.connect(member), clientv3.WithRequireLeader(c.ctx)
	lease, err := client.Grant(c.ctx, 600)
	c.must(err)
	plain, strict := c.watch(c.ctx, client), c.watch(requiring, client)

	separate()
	c.put(c.connect(majority...), "after")
	c.expectNoLeader(member, lease.ID)
	c.expect("the leader in the status", fmt.Sprint(c.status(member).Leader), "0")
	c.expect("a watch that requires a leader", strict.next(c.ctx), noLeader)
	c.expect("its channel", strict.next(c.ctx), "closed")

	// It is the only read: etcd fails just the batch that is under way.
	waiting, kv := make(chan string, 1), pb.NewKVClient(c.connectBare(member))
	go func() { waiting <- outcome(kv.Range(c.ctx, &pb.RangeRequest{Key: []byte("key")})) }()
	c.expect("a plain watch", plain.next(c.within(patience)), silent)
	c.fault("heal", arguments{})
	c.expect("a read that waits while a leader appears", <-waiting,
		"Unavailable: etcdserver: leader changed")
	c.expect("a plain watch, after healing", plain.next(c.ctx), "after")
	c.expectEverywhere("after")
}

// expectNoLeader makes its calls at once, because many wait for the server's timeout.
func (c *cluster) expectNoLeader(member string, lease clientv3.LeaseID) {
	var calls sync.WaitGroup
	defer calls.Wait()
	check := func(what, want string, call func() string) {
		calls.Add(1)
		go func() {
			defer calls.Done()
			c.expect(what, call(), want)
		}()
	}
	client, requiring := c.connect(member), clientv3.WithRequireLeader(c.ctx)
	check("a serializable read", "before", func() string {
		return get(c.ctx, client, "key", clientv3.WithSerializable())
	})
	check("a put", silent, func() string {
		return outcome(client.Put(c.within(patience), "other", ""))
	})
	check("a put that requires a leader", noLeader, func() string {
		return outcome(client.Put(requiring, "other", ""))
	})
	check("a new watch that requires a leader", noLeader, func() string {
		return (&watch{responses: client.Watch(requiring, "key")}).next(c.ctx)
	})

	bare, key := c.connectBare(member), []byte("other")
	kv, leases, auth := pb.NewKVClient(bare), pb.NewLeaseClient(bare), pb.NewAuthClient(bare)
	write := c.differing("a write without a leader")
	check("a linearizable read", timedOut, func() string {
		return outcome(kv.Range(c.ctx, &pb.RangeRequest{Key: key}))
	})
	check("a read that requires a leader", noLeader, func() string {
		return outcome(kv.Range(requiring, &pb.RangeRequest{Key: key}))
	})
	check("a put, to its end", write, func() string {
		return outcome(kv.Put(c.ctx, &pb.PutRequest{Key: key}))
	})
	check("a delete", write, func() string {
		return outcome(kv.DeleteRange(c.ctx, &pb.DeleteRangeRequest{Key: key}))
	})
	check("granting a lease", write, func() string {
		return outcome(leases.LeaseGrant(c.ctx, &pb.LeaseGrantRequest{TTL: 600}))
	})
	const setting = "setting a password"
	check(setting, c.differing(setting), func() string {
		return outcome(auth.UserAdd(c.ctx, &pb.AuthUserAddRequest{Name: "user", Password: "secret"}))
	})
	check("deleting a user", write, func() string {
		return outcome(auth.UserDelete(c.ctx, &pb.AuthUserDeleteRequest{Name: "user"}))
	})
	check("a keep-alive", noLeader, func() string {
		call, err := leases.LeaseKeepAlive(c.ctx)
		if err != nil {
			return describe(err)
		}
		// Recv reports a failure of Send too.
		call.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease)})
		return outcome(call.Recv())
	})
	check("a lease's time to live", noLeader, func() string {
		return outcome(leases.LeaseTimeToLive(c.ctx, &pb.LeaseTimeToLiveRequest{ID: int64(lease)}))
	})
	check("the member list", ok, func() string {
		return outcome(pb.NewClusterClient(bare).MemberList(c.ctx, &pb.MemberListRequest{}))
	})
	const comparing = "a transaction with only comparisons"
	check(comparing, c.differing(comparing), func() string {
		return outcome(kv.Txn(c.ctx, &pb.TxnRequest{Compare: []*pb.Compare{{Key: key}}}))
	})
}

func TestLatency(t *testing.T) {
	onBoth(t, func(c *cluster) {
		c.seed("before")
		follower := c.roles().followers[0]
		client := c.connect(follower)
		watch := c.watch(c.ctx, client)

		c.fault("latency", arguments{Member: follower, Ms: 200})
		// A linearizable read needs a round trip to the leader.
		c.expect("an impatient read", get(c.within(200*time.Millisecond), client, "key"), silent)
		c.expect("a patient read", get(c.ctx, client, "key"), "before")
		c.put(client, "after")
		c.expect("a watch", watch.next(c.ctx), "after")
	})
}

func TestMoveLeader(t *testing.T) {
	onBoth(t, func(c *cluster) {
		roles := c.roles()
		client := c.connect(roles.leader)
		lease, err := client.Grant(c.ctx, 600)
		c.must(err)
		watch := c.watch(clientv3.WithRequireLeader(c.ctx), client)

		c.fault("move-leader", arguments{Member: roles.followers[1]})
		c.expect("the leader", c.roles().leader, roles.followers[1])
		c.put(client, "after")
		c.expect("a watch that requires a leader", watch.next(c.ctx), "after")
		c.expect("a keep-alive", outcome(client.KeepAliveOnce(c.ctx, lease.ID)), ok)
	})
}

func TestHeal(t *testing.T) {
	onBoth(t, func(c *cluster) {
		c.seed("before")
		crashed, frozen, isolated := c.endpoints[0], c.endpoints[1], c.endpoints[2]
		client := c.connect(isolated)
		watch := c.watch(c.ctx, client)
		c.fault("isolate", arguments{Member: isolated})
		c.fault("freeze", arguments{Member: frozen})
		c.fault("crash", arguments{Member: crashed})

		c.fault("heal", arguments{Member: isolated})
		c.expect("a read with one member healed", get(c.within(patience), client, "key"), silent)
		c.fault("heal", arguments{Member: frozen})
		c.expect("a read with two members healed", get(c.ctx, client, "key"), "before")
		c.expect("a connection to the third", dial(crashed), "refused")
		c.fault("heal", arguments{})
		c.seed("after")
		c.expect("a watch", watch.next(c.ctx), "after")
	})
}
