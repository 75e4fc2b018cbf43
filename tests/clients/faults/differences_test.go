// The only observations in which a client may tell Coracle's faults from etcd's.

package faults

import (
	"os"
	"strings"
	"testing"
)

type difference struct {
	etcd, coracle string
	// documented is a part of docs/differences.md.
	documented string
}

// differences is indexed by the names of observations.
var differences = map[string]difference{
	"a transaction with only comparisons": {
		etcd:       ok,
		coracle:    timedOut,
		documented: "A transaction with only comparisons needs no leader.",
	},
	"setting a password": {
		etcd:       "Unknown: context deadline exceeded",
		coracle:    timedOut,
		documented: "Without a leader, setting a password fails like other writes",
	},
	"a write without a leader": {
		etcd:       "Unknown: context deadline exceeded",
		coracle:    "DeadlineExceeded: context deadline exceeded",
		documented: "Without a leader, writes fail with `Unknown: context deadline exceeded`.",
	},
}

// differing gives what this cluster must show in an observation that differs.
func (c *cluster) differing(what string) string {
	difference, isListed := differences[what]
	if !isListed {
		c.Fatalf("%q is not a known difference", what)
	}
	if c.isEtcd {
		return difference.etcd
	}
	return difference.coracle
}

func TestDifferencesAreDocumented(t *testing.T) {
	page, err := os.ReadFile(variable(t, "CORACLE_DIFFERENCES"))
	if err != nil {
		t.Fatal(err)
	}
	for what, difference := range differences {
		if !strings.Contains(string(page), difference.documented) {
			t.Errorf("%s: docs/differences.md lacks %q", what, difference.documented)
		}
	}
}
