package deploy

import (
	"testing"
	"time"

	"gamed/loadtest"
)

// testLoadWithFaults lets the load tool find the containers, pause one and kill one, while players deposit.
func (s *stack) testLoadWithFaults(t *testing.T) {
	c, err := loadtest.FindCompose(t.Context(), s.project)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	faults, err := loadtest.ParseFaults("0s:stop n3 300ms; 1s:kill n2")
	if err == nil {
		faults.Nodes, err = c, faults.Check(c.Names())
	}
	if err != nil {
		t.Fatal(err)
	}
	site := loadtest.Site{Faults: faults}
	r, err := loadtest.Bank(t.Context(), loadtest.BankOptions{Addrs: c.Addrs, Players: 40, Duration: 2 * time.Second, Break: -1, Trouble: site.Trouble()})
	if err != nil {
		t.Fatal(err)
	}
	if faults.Judge(r); !r.OK || r.Resume == nil {
		t.Errorf("violations %+v, resumes %v", r.Violations, r.Resume)
	}
}
