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

	"gamed/internal/base/wait"
	"gamed/internal/cluster/mesh"
)

// seedJoiner is the loop that keeps looking for other nodes. memberlist never contacts a node again that it considers dead. Without this
// loop, a network partition that lasts longer than half a minute would never heal.
type seedJoiner struct {
	join    []string                // as configured
	contact func(addr string) error // exchanges the full membership state with addr
	lookup  func(context.Context, string) ([]string, error)
	self    []string // this node's own gossip addresses
	links   func() []mesh.PeerState
	view    atomic.Pointer[seedView]
	metrics *metrics
	log     *slog.Logger

	onStranger func() // called when a configured address leads to another cluster

	mu       sync.Mutex // guards what follows
	warned   []string
	errs     map[string]string // for each address that the last pass could not reach: the reason
	loggedAt time.Time         // when logWhyNotJoined last wrote to the log
}

// seedView is what the seedJoiner needs to know about the members.
type seedView struct {
	alive   map[string]bool // gossip addresses of members that are alive and linked, which need no contact
	lost    []string        // gossip addresses of the other members
	isAlone bool            // no other member is known

	whyNotServing      string // why this node does not serve yet; "" when it does
	hasVersionConflict bool   // a running node has an incompatible version
	needsExpect        bool   // this node has no table and no --expect. For any other, --expect 1 would be dangerous advice
}

const (
	dnsPrefix           = "dns+"
	fastRetryPeriod     = 5 * time.Second // time after the start in which a node that is alone retries faster
	fastRetryInterval   = 250 * time.Millisecond
	rejoinInterval      = time.Second // minimum time between passes; jitter makes it up to twice as long
	lookupTimeout       = 2 * time.Second
	maxParallelContacts = 8 // maximum number of concurrent contacts
	maxTargets          = 128
)

// run repeats the search until ctx is done. It returns when the contacts in progress have finished.
func (s *seedJoiner) run(ctx context.Context) {
	begun := time.Now()
	s.loggedAt = begun.Add(firstJoinLogDelay - joinLogInterval)
	for {
		s.contactUnlinkedNodes(ctx)
		s.logWhyNotJoined(time.Now())
		pause := wait.AlignToTick(rejoinInterval + wait.Tick + rand.N(rejoinInterval))
		if s.view.Load().isAlone && time.Since(begun) < fastRetryPeriod {
			pause = fastRetryInterval/2 + rand.N(fastRetryInterval)
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
}

// contactUnlinkedNodes contacts every address that may belong to a member, except those of members that are alive.
func (s *seedJoiner) contactUnlinkedNodes(ctx context.Context) {
	s.mu.Lock()
	s.errs = map[string]string{}
	s.mu.Unlock()

	view := s.view.Load()
	seeds := s.resolveJoinAddrs(ctx)
	targets := slices.Concat(seeds, view.lost)
	slices.Sort(targets)
	targets = slices.DeleteFunc(slices.Compact(targets), func(a string) bool { return slices.Contains(s.self, a) || view.alive[a] })
	if len(targets) > maxTargets {
		rand.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
		targets = targets[:maxTargets]
	}

	var wg sync.WaitGroup
	slots := make(chan struct{}, maxParallelContacts)
	for _, a := range targets {
		if ctx.Err() != nil {
			break
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := s.contact(a); err != nil {
				s.metrics.contactsFailed.Inc()
				s.recordAndLogContactFailure(a, err)
				if slices.Contains(seeds, a) && strings.Contains(err.Error(), errStranger.Error()) { // memberlist keeps only the text
					s.onStranger()
				}
				return
			}
			s.metrics.contactsMade.Inc()
		})
	}
	wg.Wait()
}

// recordAndLogContactFailure logs a contact that failed. If the other side accepted the connection and closed it again, a warning is logged
// once for its address, because nodes of other clusters behave in this way.
func (s *seedJoiner) recordAndLogContactFailure(addr string, err error) {
	s.recordUnreachable(addr, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	if strings.Contains(err.Error(), io.EOF.Error()) && !slices.Contains(s.warned, addr) && len(s.warned) < maxTargets {
		s.warned = append(s.warned, addr)
		s.log.Warn("a node hung up when contacted: if this persists, compare --cluster and the gossip key there and here",
			"addr", addr, "err", err)
	}
}

// resolveJoinAddrs returns the configured addresses as ip:port. Names that cannot be resolved now are retried in the next pass.
func (s *seedJoiner) resolveJoinAddrs(ctx context.Context) []string {
	var out []string
	for _, j := range s.join {
		name, all := strings.CutPrefix(j, dnsPrefix)
		host, port, err := net.SplitHostPort(name)
		if err != nil {
			continue // impossible, because package config has rejected such an address
		}
		if net.ParseIP(host) != nil {
			out = append(out, net.JoinHostPort(host, port))
			continue
		}

		limited, cancel := context.WithTimeout(ctx, lookupTimeout)
		ips, err := s.lookup(limited, host)
		cancel()
		if err != nil {
			s.recordUnreachable(j, err)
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
	firstJoinLogDelay = 3 * time.Second
	joinLogInterval   = 10 * time.Second
)

// recordUnreachable remembers why an address could not be reached.
func (s *seedJoiner) recordUnreachable(addr string, err error) {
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

// logWhyNotJoined logs every ten seconds what keeps this node from joining a cluster.
func (s *seedJoiner) logWhyNotJoined(now time.Time) {
	view := s.view.Load()
	if view.whyNotServing == "" || now.Sub(s.loggedAt) < joinLogInterval {
		return
	}

	s.loggedAt = now
	if view.hasVersionConflict { // the advice below would lead to a second cluster
		s.log.Warn("not in a cluster yet", "why", view.whyNotServing)
		return
	}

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

	if len(unreached) == 0 && view.isAlone && len(s.join) > 0 {
		unreached = append(unreached, strings.Join(s.join, ", ")+" (no other node than this one)")
	}

	todo := "check --join and the firewall"
	if view.needsExpect {
		todo += ". To bootstrap a cluster, start with --expect 1 (this node alone) or --expect N (N nodes together)"
	}
	s.log.Warn("not in a cluster yet", "why", view.whyNotServing, "unreachable", strings.Join(unreached, ", "), "todo", todo)
}

func hasIPv4(ips []string) bool {
	return slices.ContainsFunc(ips, func(ip string) bool { return !strings.Contains(ip, ":") })
}
