// Relays between etcd's members, which silently hold or delay bytes without needing root.

package faults

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// links has the faults of one member. Members reach each other if they are in the same group.
type links struct {
	group int
	delay time.Duration
}

type link struct {
	isCut bool
	delay time.Duration
}

type network struct {
	// urls are the peer URLs that the members advertise.
	urls    []string
	mutex   sync.Mutex
	members []links
}

func startNetwork(c *cluster, targets []string) *network {
	n := &network{members: make([]links, len(targets))}
	var listeners []net.Listener
	for range targets {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		c.must(err)
		c.Cleanup(func() { listener.Close() })
		listeners = append(listeners, listener)
		n.urls = append(n.urls, "http://"+listener.Addr().String())
	}
	for to := range listeners {
		go func(to int) {
			for {
				caller, err := listeners[to].Accept()
				if err != nil {
					return
				}
				go n.relay(c.ctx, caller, to, targets[to])
			}
		}(to)
	}
	return n
}

func (n *network) change(member int, change func(*links)) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	change(&n.members[member])
}

func (n *network) link(from, to int) link {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	one, other := n.members[from], n.members[to]
	if other.delay > one.delay {
		one.delay = other.delay
	}
	return link{isCut: one.group != other.group, delay: one.delay}
}

// relay learns the caller from a header that every request with Raft messages has. Until then, the
// connection counts as the called member's own, and is never cut.
func (n *network) relay(ctx context.Context, caller net.Conn, to int, target string) {
	defer caller.Close()
	called, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer called.Close()
	ctx, cancel := context.WithCancel(ctx)
	from := int32(to)
	identify := func(request []byte) {
		for index, url := range n.urls {
			if bytes.Contains(request, []byte("\r\nX-Peerurls: "+url+"\r\n")) {
				atomic.StoreInt32(&from, int32(index))
			}
		}
	}
	current := func() link { return n.link(int(atomic.LoadInt32(&from)), to) }
	go func() {
		forward(ctx, caller, called, identify, current)
		cancel()
	}()
	forward(ctx, called, caller, func([]byte) {}, current)
	cancel()
}

// forward copies one direction. A cut also holds the end of the stream.
func forward(ctx context.Context, source, sink net.Conn, inspect func([]byte), current func() link) {
	type read struct {
		at time.Time
		// bytes is empty at the end of the stream.
		bytes []byte
	}
	queue := make(chan read, 512)
	go func() {
		buffer := make([]byte, 16<<10)
		for count := 1; count > 0; {
			count, _ = source.Read(buffer)
			inspect(buffer[:count])
			select {
			case queue <- read{at: time.Now(), bytes: append([]byte(nil), buffer[:count]...)}:
			case <-ctx.Done():
				return
			}
		}
	}()
	for {
		var next read
		select {
		case next = <-queue:
		case <-ctx.Done():
			return
		}
		for link := current(); link.isCut || time.Since(next.at) < link.delay; link = current() {
			select {
			case <-time.After(20 * time.Millisecond):
			case <-ctx.Done():
				return
			}
		}
		if _, err := sink.Write(next.bytes); err != nil || len(next.bytes) == 0 {
			return
		}
	}
}
