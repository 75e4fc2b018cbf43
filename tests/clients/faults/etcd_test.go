// The members' faults for a real etcd. Clients connect directly, and crashes and freezes are signals.

package faults

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

type etcdMember struct {
	flags []string
	log   *os.File
	// process is nil while the member is down.
	process  *exec.Cmd
	isFrozen bool
}

type etcd struct {
	*cluster
	members [3]etcdMember
	network *network
}

func startEtcd(t *testing.T) *cluster {
	e := &etcd{cluster: newCluster(t)}
	e.isEtcd, e.fault = true, e.inject
	directory := t.TempDir()
	var peerAddresses, initial []string
	for range e.members {
		e.endpoints = append(e.endpoints, "http://"+e.reserveAddress())
		peerAddresses = append(peerAddresses, e.reserveAddress())
	}
	e.network = startNetwork(e.cluster, peerAddresses)
	for index, url := range e.network.urls {
		initial = append(initial, fmt.Sprintf("member-%d=%s", index+1, url))
	}
	for index := range e.members {
		name := fmt.Sprintf("member-%d", index+1)
		log, err := os.Create(filepath.Join(directory, name+".log"))
		e.must(err)
		member := &e.members[index]
		*member = etcdMember{log: log, flags: []string{
			"--name=" + name,
			"--data-dir=" + filepath.Join(directory, name),
			"--listen-client-urls=" + e.endpoints[index],
			"--advertise-client-urls=" + e.endpoints[index],
			"--listen-peer-urls=http://" + peerAddresses[index],
			"--initial-advertise-peer-urls=" + e.network.urls[index],
			"--initial-cluster=" + strings.Join(initial, ","),
			"--unsafe-no-fsync",
			"--log-level=error",
		}}
		t.Cleanup(func() {
			member.stop(syscall.SIGKILL)
			log.Close()
			if text, _ := os.ReadFile(log.Name()); t.Failed() && len(text) > 0 {
				t.Logf("%s:\n%s", name, text)
			}
		})
		e.start(member)
	}
	e.settle()
	return e.cluster
}

// reserveAddress binds a port without listening. Only a listener that names the port can then use
// it, and connections are refused while there is none.
func (e *etcd) reserveAddress() string {
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	e.must(err)
	e.Cleanup(func() { syscall.Close(socket) })
	e.must(syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	e.must(syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	address, err := syscall.Getsockname(socket)
	e.must(err)
	return fmt.Sprintf("127.0.0.1:%d", address.(*syscall.SockaddrInet4).Port)
}

func (e *etcd) start(member *etcdMember) {
	process := exec.Command(variable(e.T, "ETCD_BIN"), member.flags...)
	// etcd reads variables such as ETCD_BIN as flags.
	process.Env = []string{}
	process.Stderr = member.log
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	e.must(process.Start())
	member.process = process
}

func (member *etcdMember) stop(signal syscall.Signal) {
	if member.process != nil {
		member.process.Process.Signal(signal)
		member.process.Wait()
		member.process, member.isFrozen = nil, false
	}
}

func (e *etcd) index(endpoint string) int {
	for index, own := range e.endpoints {
		if own == endpoint {
			return index
		}
	}
	e.Fatalf("%q is not a member", endpoint)
	return -1
}

func (e *etcd) inject(verb string, with arguments) {
	switch verb {
	case "crash":
		e.members[e.index(with.Member)].stop(syscall.SIGKILL)
	case "restart":
		member := &e.members[e.index(with.Member)]
		member.stop(syscall.SIGTERM)
		e.start(member)
	case "freeze":
		member := &e.members[e.index(with.Member)]
		e.must(member.process.Process.Signal(syscall.SIGSTOP))
		// Returns when all threads have stopped.
		_, err := syscall.Wait4(member.process.Process.Pid, nil, syscall.WUNTRACED, nil)
		e.must(err)
		member.isFrozen = true
	case "isolate":
		e.partition([][]string{{with.Member}})
	case "partition":
		e.partition(with.Groups)
	case "latency":
		delay := time.Duration(with.Ms) * time.Millisecond
		e.network.change(e.index(with.Member), func(own *links) { own.delay = delay })
	case "move-leader":
		target := e.status(with.Member).Header.MemberId
		_, err := e.connect(e.roles().leader).MoveLeader(e.ctx, target)
		e.must(err)
	case "heal":
		for index, endpoint := range e.endpoints {
			if with.Member == "" || with.Member == endpoint {
				e.heal(index)
			}
		}
	default:
		e.Fatalf("%s is not a fault of the members", verb)
	}
	e.settle()
}

func (e *etcd) partition(groups [][]string) {
	for number, group := range groups {
		for _, endpoint := range group {
			e.network.change(e.index(endpoint), func(own *links) { own.group = number + 1 })
		}
	}
}

func (e *etcd) heal(index int) {
	e.network.change(index, func(own *links) { *own = links{} })
	if member := &e.members[index]; member.process == nil {
		e.start(member)
	} else {
		e.must(member.process.Process.Signal(syscall.SIGCONT))
		member.isFrozen = false
	}
}

// settle waits until the members of a majority serve, and the others know that they have no leader.
func (e *etcd) settle() {
	isUp := func(index int) bool { return e.members[index].process != nil && !e.members[index].isFrozen }
	for index, endpoint := range e.endpoints {
		if !isUp(index) {
			continue
		}
		reached := 0
		for other := range e.members {
			if isUp(other) && !e.network.link(index, other).isCut {
				reached++
			}
		}
		e.eventually(endpoint+" has settled", func() bool {
			// A new client, because an old one would back off after refused connections.
			client, err := clientv3.New(configuration(endpoint))
			e.must(err)
			defer client.Close()
			ctx, cancel := context.WithTimeout(e.ctx, 2*time.Second)
			defer cancel()
			if reached > len(e.members)/2 {
				_, err := client.Get(ctx, "any")
				return err == nil
			}
			status, err := client.Status(ctx, endpoint)
			return err == nil && status.Leader == 0
		})
	}
}
