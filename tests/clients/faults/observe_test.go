// Makes calls with etcd's client, and describes their outcomes as strings that tests compare.

package faults

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

const (
	ok       = "OK"
	silent   = "no response"
	timedOut = "Unavailable: etcdserver: request timed out"
	noLeader = "Unavailable: etcdserver: no leader"
)

// patience is how long a client waits for a response that must not come. A slow machine cannot
// make such a check fail.
const patience = time.Second

func (c *cluster) expect(what, got, want string) {
	c.Helper()
	if got != want {
		c.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func configuration(endpoints ...string) clientv3.Config {
	log := zap.NewProductionConfig()
	log.Level.SetLevel(zap.ErrorLevel)
	return clientv3.Config{Endpoints: endpoints, LogConfig: &log}
}

func (c *cluster) connectWith(config clientv3.Config) *clientv3.Client {
	client, err := clientv3.New(config)
	c.must(err)
	c.Cleanup(func() { client.Close() })
	return client
}

func (c *cluster) connect(endpoints ...string) *clientv3.Client {
	return c.connectWith(configuration(endpoints...))
}

func (c *cluster) status(endpoint string) *clientv3.StatusResponse {
	c.Helper()
	response, err := c.connect(endpoint).Status(c.ctx, endpoint)
	c.must(err)
	return response
}

// roles has the members' endpoints.
type roles struct {
	leader    string
	followers []string
}

// roles needs a cluster in which all members respond.
func (c *cluster) roles() (found roles) {
	c.eventually("there is one leader", func() bool {
		found = roles{}
		for _, endpoint := range c.endpoints {
			if status := c.status(endpoint); status.Leader == status.Header.MemberId {
				found.leader = endpoint
			} else {
				found.followers = append(found.followers, endpoint)
			}
		}
		return len(found.followers) == len(c.endpoints)-1
	})
	return found
}

// describe gives an error's gRPC code and message.
func describe(err error) string {
	var known rpctypes.EtcdError
	switch {
	case err == nil:
		return ok
	case errors.Is(err, context.Canceled):
		return silent
	case errors.Is(err, context.DeadlineExceeded):
		return "the test has hung"
	case errors.As(err, &known):
		return fmt.Sprintf("%v: %v", known.Code(), known)
	}
	return fmt.Sprintf("%v: %s", status.Code(err), status.Convert(err).Message())
}

func outcome(_ any, err error) string {
	return describe(err)
}

// within cancels its context after a time. With a deadline, the server's error would race the
// client's.
func (c *cluster) within(limit time.Duration) context.Context {
	ctx, cancel := context.WithCancel(c.ctx)
	time.AfterFunc(limit, cancel)
	return ctx
}

// get gives a key's value, or the error.
func get(ctx context.Context, client *clientv3.Client, key string, with ...clientv3.OpOption) string {
	response, err := client.Get(ctx, key, with...)
	if err != nil {
		return describe(err)
	}
	if len(response.Kvs) == 0 {
		return "no key"
	}
	return string(response.Kvs[0].Value)
}

// connectBare returns a connection without the client's retries, which hide the server's errors.
func (c *cluster) connectBare(endpoint string) *grpc.ClientConn {
	address := strings.TrimPrefix(endpoint, "http://")
	connection, err := grpc.DialContext(c.ctx, address, grpc.WithInsecure(), grpc.WithBlock())
	c.must(err)
	c.Cleanup(func() { connection.Close() })
	return connection
}

// put writes "key", which most tests read and watch.
func (c *cluster) put(client *clientv3.Client, value string) {
	c.Helper()
	_, err := client.Put(c.ctx, "key", value)
	c.must(err)
}

func dial(endpoint string) string {
	connection, err := net.Dial("tcp", strings.TrimPrefix(endpoint, "http://"))
	if errors.Is(err, syscall.ECONNREFUSED) {
		return "refused"
	} else if err != nil {
		return err.Error()
	}
	connection.Close()
	return "accepted"
}

type watch struct {
	responses clientv3.WatchChan
	events    []*clientv3.Event
}

// watch returns once the member has created a watch of "key".
func (c *cluster) watch(ctx context.Context, client *clientv3.Client) *watch {
	c.Helper()
	// Without a start revision, the client would resume by repeating the current one.
	now, err := client.Get(ctx, "key")
	c.must(err)
	next := clientv3.WithRev(now.Header.Revision + 1)
	responses := client.Watch(ctx, "key", next, clientv3.WithCreatedNotify())
	if first := <-responses; !first.Created || first.Err() != nil {
		c.Fatalf("the watch was not created: %v", first.Err())
	}
	return &watch{responses: responses}
}

// next gives the next value, or why there is none.
func (w *watch) next(ctx context.Context) string {
	for len(w.events) == 0 {
		select {
		case <-ctx.Done():
			return silent
		case response, isOpen := <-w.responses:
			if !isOpen {
				return "closed"
			} else if response.Err() != nil {
				return describe(response.Err())
			}
			w.events = response.Events
		}
	}
	event := w.events[0]
	w.events = w.events[1:]
	if event.Type == clientv3.EventTypeDelete {
		return "deleted"
	}
	return string(event.Kv.Value)
}

// stream opens a call that the client does not resume. Its result waits for the call to fail, and
// gives only the code: the message is gRPC's own, and depends on how the socket was closed.
func (c *cluster) stream(client *clientv3.Client) (end func() string) {
	c.Helper()
	call, err := pb.NewWatchClient(client.ActiveConnection()).Watch(c.ctx)
	c.must(err)
	create := &pb.WatchCreateRequest{Key: []byte("unchanged")}
	c.must(call.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	_, err = call.Recv()
	c.must(err)
	return func() string {
		_, err := call.Recv()
		return status.Code(err).String()
	}
}
