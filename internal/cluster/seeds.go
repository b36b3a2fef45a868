package cluster

import (
	"context"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/cluster/mesh"
	"gamed/internal/wait"
)

// seeds is the loop that always looks for other nodes. memberlist never contacts a node again that it considers dead. Without this loop, a
// split that lasts longer than half a minute would never heal.
type seeds struct {
	join    []string                // as configured
	contact func(addr string) error // exchanges everything that both sides know about nodes
	lookup  func(context.Context, string) ([]string, error)
	self    []string // this node's own gossip addresses
	links   func() []mesh.PeerState
	wanted  atomic.Pointer[seedView]
	metrics *metrics
	log     *slog.Logger

	mu     sync.Mutex // guards what follows
	warned []string
	errs   map[string]string // for each address that the last round could not reach: the reason
	told   time.Time         // when report last wrote to the log
}

// seedView is what the loop needs to know about the members.
type seedView struct {
	alive map[string]bool // gossip addresses of members that are alive and linked, which need no contact
	lost  []string        // gossip addresses of the other members
	alone bool            // no other member is known

	waiting string // why this node does not serve yet; "" when it does
}

const (
	dnsPrefix   = "dns+"
	eagerFor    = 5 * time.Second // time after the start in which a node that is alone retries faster
	eagerEvery  = 250 * time.Millisecond
	rejoinEvery = time.Second // least time between two rounds; the real time is up to twice as long, at random
	lookupLimit = 2 * time.Second
	contacts    = 8 // number of contacts at the same time
	maxTargets  = 128
)

// run repeats the search until ctx ends. It returns when the contacts in progress have finished.
func (s *seeds) run(ctx context.Context) {
	begun := time.Now()
	s.told = begun.Add(firstReport - reportEvery)
	for {
		s.round(ctx)
		s.report(time.Now())
		pause := rejoinEvery + rand.N(rejoinEvery)
		if s.wanted.Load().alone && time.Since(begun) < eagerFor {
			pause = eagerEvery/2 + rand.N(eagerEvery)
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
}

// round contacts every address that may belong to a member, except those of members that are alive.
func (s *seeds) round(ctx context.Context) {
	s.mu.Lock()
	s.errs = map[string]string{}
	s.mu.Unlock()

	view := s.wanted.Load()
	targets := slices.Concat(s.resolve(ctx), view.lost)
	slices.Sort(targets)
	targets = slices.DeleteFunc(slices.Compact(targets), func(a string) bool { return slices.Contains(s.self, a) || view.alive[a] })
	if len(targets) > maxTargets {
		rand.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
		targets = targets[:maxTargets]
	}

	var wg sync.WaitGroup
	places := make(chan struct{}, contacts)
	for _, a := range targets {
		if ctx.Err() != nil {
			break
		}
		places <- struct{}{}
		wg.Go(func() {
			defer func() { <-places }()
			if err := s.contact(a); err != nil {
				s.metrics.contactsFailed.Inc()
				s.failed(a, err)
				return
			}
			s.metrics.contactsMade.Inc()
		})
	}
	wg.Wait()
}

// failed logs a contact that failed. If the other side accepted the connection and closed it again, a warning is logged once for its
// address, because nodes of other clusters answer in this way.
func (s *seeds) failed(addr string, err error) {
	s.unreached(addr, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	if strings.Contains(err.Error(), io.EOF.Error()) && !slices.Contains(s.warned, addr) && len(s.warned) < maxTargets {
		s.warned = append(s.warned, addr)
		s.log.Warn("a node hung up when contacted: if this goes on, compare --cluster and the gossip key there and here",
			"addr", addr, "err", err)
	}
}

// resolve returns the configured addresses as ip:port. Names that cannot be resolved now are tried again in the next round.
func (s *seeds) resolve(ctx context.Context) []string {
	var out []string
	for _, j := range s.join {
		name, all := strings.CutPrefix(j, dnsPrefix)
		host, port, err := net.SplitHostPort(name)
		if err != nil {
			continue // impossible, because package config has refused such an address
		}
		if net.ParseIP(host) != nil {
			out = append(out, net.JoinHostPort(host, port))
			continue
		}

		limited, cancel := context.WithTimeout(ctx, lookupLimit)
		ips, err := s.lookup(limited, host)
		cancel()
		if err != nil {
			s.unreached(j, err)
			continue
		}

		slices.Sort(ips)
		if !all && len(ips) > 1 {
			ips = slices.DeleteFunc(ips, func(ip string) bool { return strings.Contains(ip, ":") && hasIPv4(ips) })
		}
		for _, ip := range ips {
			out = append(out, net.JoinHostPort(ip, port))
		}
	}
	return out
}

// How often a node that does not serve yet logs the addresses that it cannot reach. The first report waits, so that nodes that start
// together can find each other.
const (
	firstReport = 3 * time.Second
	reportEvery = 10 * time.Second
)

// unreached remembers why an address could not be reached.
func (s *seeds) unreached(addr string, err error) {
	s.log.Debug("contact a node", "addr", addr, "err", err)
	why := strings.Join(strings.Fields(err.Error()), " ")
	if _, after, ok := strings.Cut(why, "Failed to join "+addr+": "); ok { // memberlist wraps a single error in a list
		why = after
	}

	for _, known := range []struct{ part, text string }{
		{"connection refused", "nobody listens there"}, {"no such host", "DNS does not know the name"},
		{"i/o timeout", "no answer: a wrong address or a firewall"},
		{io.EOF.Error(), "it hung up: is that a gossip port (7302)? Compare --cluster and the gossip key"},
		{"deadline exceeded", "no answer: a wrong address or a firewall"},
	} {
		if strings.Contains(why, known.part) {
			why = known.text
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.errs[addr] = why
}

// report logs every ten seconds what keeps this node from joining a cluster.
func (s *seeds) report(now time.Time) {
	view := s.wanted.Load()
	if view.waiting == "" || now.Sub(s.told) < reportEvery {
		return
	}

	s.told = now
	s.mu.Lock()
	var unreached []string
	for _, addr := range slices.Sorted(maps.Keys(s.errs)) {
		unreached = append(unreached, addr+" ("+s.errs[addr]+")")
	}
	s.mu.Unlock()

	for _, p := range s.links() { // gossip knows these nodes, but their mesh ports cannot be reached
		if !p.Up && p.DialError != "" {
			unreached = append(unreached, p.ID.Name+" "+p.DialError)
		}
	}

	if len(unreached) == 0 && view.alone && len(s.join) > 0 {
		unreached = append(unreached, strings.Join(s.join, ", ")+" (no other node than this one)")
	}

	s.log.Warn("not in a cluster yet", "why", view.waiting, "unreachable", strings.Join(unreached, ", "),
		"todo", "check --join and the firewall. To found a cluster, start with --expect 1 (this node alone) or --expect N (N nodes together)")
}

func hasIPv4(ips []string) bool {
	return slices.ContainsFunc(ips, func(ip string) bool { return !strings.Contains(ip, ":") })
}
