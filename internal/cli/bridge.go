package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"gamed/client"
	"gamed/internal/admin"
	"gamed/internal/base/logging/metric"
	"gamed/internal/base/wait"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/part"
	"gamed/internal/part/branch"
)

func newBridge(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bridge TOPIC",
		Short: "Let the players of another cluster take part in a show",
		Long: `Connects an island to the hub, for one show. The hub is the cluster on which the host leads the show. An island is any
other cluster, with its own --cluster name. Its players use the same topic and pages. TOPIC must have branches, which are
sub-rooms that share the players: the suffix ..8 in trivia:friday..8 means 8 branches in each cluster.

A bridge is stateless, and runs until Ctrl-C. Run two for each island, on different machines. A bridge logs in to both clusters as a
player, so it needs a token for each. Give every bridge its own player name. A token's file is read at each login, so you can renew it:

  gamed token --auth-key-file hub-keys.json --cluster hub --role bridge --ttl 24h \
    --topic trivia:friday..8 --max-prize 1000 east-1 > hub.token

An island trusts its bridge: it pays its players the prizes that the bridge reports from the hub. So limit the tokens with --topic
and --max-prize. A stolen token is then valid for one show, up to that prize.`,
		Example: `  gamed room bridge trivia:friday..8 --hub-addr 10.0.0.1:7300,10.0.0.2:7300 --addr 10.1.0.1:7300 --admin 127.0.0.1:7304
  gamed room bridge trivia:friday..8 --hub-addr hub:443 --hub-tls --hub-token-file hub.token --addr east:443 --tls --token-file east.token`,
		Args: cmdkit.ArgsFromUsage,
	}

	name := fmt.Sprintf("bridge-%x", part.NewRand().Uint32())
	hub := addLoginFlags(cmd, "hub-")
	island := addLoginFlags(cmd, "")
	hub.name = name
	island.name = name

	listen := cmd.Flags().String("admin", "", "serve /healthz and /metrics at `HOST:PORT`")
	_ = cmd.MarkFlagRequired("hub-addr") // the flag exists
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) (err error) {
		if position, ok := branch.ParseTopic(args[0]); !ok || position.Lead != args[0] {
			return cmdkit.UsageError(fmt.Errorf("topic %q: want one with 1 to %d branches; trivia:friday..8 has 8", args[0], branch.Max))
		}

		b := &Bridge{Topic: args[0], Log: NewLogger(e.Stderr, "text", slog.LevelInfo), Metrics: prometheus.NewRegistry()}
		if b.Hub, err = endpointFromLogin(hub); err != nil {
			return err
		} else if b.Island, err = endpointFromLogin(island); err != nil {
			return err
		}

		if *listen != "" {
			addr, stop, err := serveInBackground(*listen, b.healthAndMetricsHandler())
			if err != nil {
				return cmdkit.UsageError(fmt.Errorf("--admin: %w", err))
			}
			defer stop()
			b.Log.Info("serving health and metrics", "admin", addr)
		}
		return b.Run(ctx)
	})
	return cmd
}

// Bridge connects two clusters that share a show: the hub and an island. It carries the lead's log entries to the island, and the branches'
// reports back. It does not parse them; see package branch.
type Bridge struct {
	Topic       string
	Hub, Island Endpoint
	Log         *slog.Logger
	Metrics     *prometheus.Registry

	lastSuccessMS [2]atomic.Int64 // when each direction last completed an exchange, in Unix milliseconds
}

// Endpoint is one of a bridge's two clusters.
type Endpoint struct {
	Addrs   []string
	Options client.Options
}

func endpointFromLogin(l *Login) (Endpoint, error) {
	opt, err := l.Options()
	return Endpoint{l.Addrs, opt}, err
}

// RegisterMetrics adds the bridge's metrics to Metrics, and returns the counters. Run calls it.
func (b *Bridge) RegisterMetrics() (bytes, errs *prometheus.CounterVec) {
	group := metric.Of(b.Metrics, "bridge")
	began := time.Now()
	group.GaugeFunc("silence_seconds", "Seconds since the last successful exchange, in the direction that has waited longer.", func() float64 {
		return min(b.timeSinceLastSuccess(), time.Since(began)).Seconds()
	})
	return group.Counters("bytes_total", "Payload bytes that the bridge carried, down from the hub or up from the island.", "direction"),
		group.Counters("errors_total", "Exchanges between the hub and the island that failed.", "direction")
}

// Run relays until ctx is done, or a cluster permanently ends the bridge's session. It waits for a cluster that cannot be reached.
func (b *Bridge) Run(ctx context.Context) error {
	bytes, errs := b.RegisterMetrics()
	hub, err := b.dialWithRetry(ctx, b.Hub)
	if hub == nil {
		return err
	}
	defer hub.Close()

	island, err := b.dialWithRetry(ctx, b.Island)
	if island == nil {
		return err
	}
	defer island.Close()

	both, ctx := errgroup.WithContext(ctx)
	for i, events := range [][2]string{{branch.TakeEntries, branch.GetEntries}, {branch.GetReports, branch.TakeReports}} {
		direction := [...]string{"down", "up"}[i]
		both.Go(func() error {
			var message client.Payload
			for last := errors.New("not begun"); ctx.Err() == nil; {
				var err error
				if message, err = island.Call(ctx, b.Topic, events[0], message); err == nil {
					bytes.WithLabelValues(direction).Add(float64(len(message)))
					message, err = hub.Call(ctx, b.Topic, events[1], message)
					bytes.WithLabelValues(direction).Add(float64(len(message)))
				}

				if ended := errors.Join(hub.Err(), island.Err()); ended != nil {
					return ended
				}
				if fmt.Sprint(err) != fmt.Sprint(last) && ctx.Err() == nil {
					b.Log.Info(map[bool]string{true: "carrying", false: "not carrying"}[err == nil], "direction", direction, "error", err)
				}

				last = err
				if err == nil {
					b.lastSuccessMS[i].Store(time.Now().UnixMilli())
					continue
				}

				errs.WithLabelValues(direction).Inc()
				message = nil
				wait.Sleep(ctx, 250*time.Millisecond)
			}
			return nil
		})
	}
	return both.Wait()
}

// dialWithRetry logs in, and retries until that succeeds or is permanently rejected. It returns nil if ctx is done first.
func (b *Bridge) dialWithRetry(ctx context.Context, endpoint Endpoint) (*client.Client, error) {
	endpoint.Options.BackoffMax = 250 * time.Millisecond
	endpoint.Options.CallTimeout = 4 * time.Second
	for ctx.Err() == nil {
		c, err := client.Dial(ctx, endpoint.Addrs, endpoint.Options)
		if refusal, ok := errors.AsType[*client.GoawayError](err); ok && refusal.Final() {
			return nil, LoginError(endpoint.Addrs, err)
		} else if err == nil {
			return c, nil
		}
		b.Log.Warn("cannot log in yet", "addr", strings.Join(endpoint.Addrs, ","), "error", err)
	}
	return nil, nil
}

func (b *Bridge) timeSinceLastSuccess() time.Duration {
	return time.Since(time.UnixMilli(min(b.lastSuccessMS[0].Load(), b.lastSuccessMS[1].Load())))
}

func (b *Bridge) healthAndMetricsHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(b.Metrics, promhttp.HandlerOpts{}))
	health := func(w http.ResponseWriter, _ *http.Request) {
		answer := admin.Readiness{Ready: b.timeSinceLastSuccess() < 5*time.Second}
		if !answer.Ready {
			answer.Reasons = []string{"the hub or the island does not respond, or rejects the bridge: see its log"}
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(answer) // an error means that the client has gone
	}

	mux.HandleFunc("GET /healthz", health)
	mux.HandleFunc("GET /readyz", health) // for gamed node health
	return mux
}
