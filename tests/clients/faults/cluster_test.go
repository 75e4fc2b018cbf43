// A cluster that accepts faults, and its implementation with `coracle test`.

package faults

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"testing"
	"time"
)

// hangLimit only catches a hung test.
const hangLimit = 2 * time.Minute

// arguments are the fields of a fault in docs/testing.md. Members are given by their endpoints.
type arguments struct {
	Member string     `json:"member,omitempty"`
	Groups [][]string `json:"groups,omitempty"`
	Ms     int        `json:"ms,omitempty"`
	Prefix string     `json:"prefix,omitempty"`
	Copy   int        `json:"copy,omitempty"`
}

// cluster is one test with its own three members.
type cluster struct {
	*testing.T
	ctx       context.Context
	isEtcd    bool
	endpoints []string
	// fault returns once the members have reacted.
	fault func(verb string, with arguments)
	// Only Coracle has these: the endpoints of two copies, and those without faults of clients.
	copies [][]string
	direct []string
}

func newCluster(t *testing.T) *cluster {
	t.Parallel()
	ctx, cancel := context.WithTimeout(context.Background(), hangLimit)
	t.Cleanup(cancel)
	return &cluster{T: t, ctx: ctx}
}

func startCoracle(t *testing.T) *cluster {
	c := newCluster(t)
	command := exec.Command(variable(t, "CORACLE_BIN"), "test", "--copies=2")
	command.Stderr = os.Stderr
	input, err := command.StdinPipe()
	c.must(err)
	output, err := command.StdoutPipe()
	c.must(err)
	c.must(command.Start())
	t.Cleanup(func() {
		input.Close()
		if err := command.Wait(); err != nil {
			t.Errorf("coracle test: %v", err)
		}
	})
	var line struct {
		Endpoints  []string
		Direct     []string `json:"direct_endpoints"`
		Copies     [][]string
		URL, Token string
	}
	c.must(json.NewDecoder(output).Decode(&line))
	c.endpoints, c.direct, c.copies = line.Endpoints, line.Direct, line.Copies
	c.fault = func(verb string, with arguments) {
		t.Helper()
		body, err := json.Marshal(with)
		c.must(err)
		url := line.URL + "/faults/" + verb
		request, err := http.NewRequestWithContext(c.ctx, "POST", url, bytes.NewReader(body))
		c.must(err)
		request.Header.Set("Authorization", "Bearer "+line.Token)
		response, err := http.DefaultClient.Do(request)
		c.must(err)
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			text, _ := io.ReadAll(response.Body)
			t.Fatalf("%s %s: %s: %s", verb, body, response.Status, text)
		}
	}
	return c
}

func variable(t *testing.T, name string) string {
	value := os.Getenv(name)
	if value == "" {
		t.Fatalf("%s is not set; see tests/clients/faults/run", name)
	}
	return value
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) eventually(what string, holds func() bool) {
	c.Helper()
	for !holds() {
		select {
		case <-c.ctx.Done():
			c.Fatalf("still waiting until %s", what)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
