package entity

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging/metric"
	"gamed/internal/base/sched"
	"gamed/internal/part"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// SymptomKind names a kind of failure in a game that may be invisible to clients.
type SymptomKind string

// The kinds of symptoms, as the log and gamed check name them.
const (
	RefusedCasts SymptomKind = "refused casts"
	Panics       SymptomKind = "panics"
	DroppedTicks SymptomKind = "dropped ticks"
	UndoneHooks  SymptomKind = "undone hooks" // a handler without a caller has exceeded a limit, such as the size of a push
	Oversized    SymptomKind = "oversized messages"
	Lockouts     SymptomKind = "players locked out by the limit of parts"
)

// notableCount is the count from which a symptom is logged and listed. Any machine drops a tick now and then.
var notableCount = map[SymptomKind]int{RefusedCasts: 1, Panics: actor.MaxPanics, DroppedTicks: 10, UndoneHooks: 1, Lockouts: 1,
	Oversized: 1}

// Symptom is one occurrence of a failure in a game, or the aggregate of occurrences that followed each other within symptomTTL. The texts
// of an aggregate come from one of its occurrences.
type Symptom struct {
	Kind                SymptomKind
	Game                string // "?": the server has no such game
	Topic, Event, Cause string
	Code                protocol.Code // of a rejected cast
	Count               int
	IsMalformed         bool // the cast fits no handler
	// LoopsUntil is when the entity's suspension (quarantine) ends, if panics in a handler without a caller, such as a tick, have caused it.
	// That handler runs again at that time.
	LoopsUntil time.Time
}

const (
	symptomTTL  = time.Minute // a sum expires this long after its last occurrence. It is logged once in that time
	maxSymptoms = 64          // from this many sums on, further events share one sum for each game and code
)

type symptomKey struct {
	kind        SymptomKind
	game, event string
	code        protocol.Code
}

type symptomSum struct {
	Symptom
	counter          prometheus.Counter
	lastAt, loggedAt time.Time
}

func (s *symptomSum) isOver(now time.Time) bool {
	return min(now.Sub(s.lastAt), now.Sub(s.LoopsUntil)) > symptomTTL
}

// SymptomRegistry aggregates the symptoms of a node's games for the log, the metrics and gamed check. Clients choose topics and events, so
// these are never used as metric labels. It is safe for concurrent use.
type SymptomRegistry struct {
	log      *slog.Logger
	counters map[SymptomKind]*prometheus.CounterVec

	mu       sync.Mutex // guards the fields below
	sums     map[symptomKey]*symptomSum
	prunedAt time.Time
}

// NewSymptomRegistry creates an empty registry, and registers its metrics.
func NewSymptomRegistry(log *slog.Logger, reg prometheus.Registerer) *SymptomRegistry {
	group := metric.Of(reg, "game")
	return &SymptomRegistry{log: log, sums: map[symptomKey]*symptomSum{}, counters: map[SymptomKind]*prometheus.CounterVec{
		RefusedCasts: group.Counters("casts_refused_total", "Casts from clients that were rejected. "+
			"Clients are not notified.", "game", "code"),
		Panics:       group.Counters("panics_total", "Handlers that panicked.", "game"),
		DroppedTicks: group.Counters("ticks_dropped_total", "Ticks skipped because a room's worker or copy was behind.", "game"),
		UndoneHooks:  group.Counters("hooks_undone_total", "Timers and other hooks that were rolled back because they exceeded a limit.", "game"),
		Oversized:    group.Counters("oversized_total", "Messages that were too large to be sent to another node.", "game"),
		Lockouts:     group.Counters("lockouts_total", "Messages rejected because their player has reached the limit of parts.", "game"),
	}}
}

// Record adds an occurrence. It copies the texts that it keeps.
func (r *SymptomRegistry) Record(now time.Time, s Symptom) {
	r.mu.Lock()
	defer r.mu.Unlock()

	sum := r.findOrAddSum(now, &s)
	sum.counter.Add(float64(s.Count))
	sum.Count += s.Count
	sum.lastAt = now
	isLongerLoop := s.LoopsUntil.After(sum.LoopsUntil)
	if isLongerLoop {
		sum.LoopsUntil = s.LoopsUntil
	}

	isLogDue := sum.Count >= notableCount[s.Kind] && now.Sub(sum.loggedAt) >= symptomTTL
	if isLogDue || isLongerLoop {
		sum.Topic = fmt.Sprintf("%.100s", s.Topic)
		sum.Event = fmt.Sprintf("%.64s", s.Event)
		sum.Cause = fmt.Sprintf("%.200s", s.Cause)
	}
	if isLogDue {
		sum.loggedAt = now
		r.log.Warn("a game has "+string(s.Kind), "topic", sum.Topic, "event", sum.Event, "code", s.Code, "cause", sum.Cause, "count", sum.Count)
	}
}

func (r *SymptomRegistry) findOrAddSum(now time.Time, s *Symptom) *symptomSum {
	if now.Sub(r.prunedAt) >= time.Second {
		r.prunedAt = now
		maps.DeleteFunc(r.sums, func(_ symptomKey, sum *symptomSum) bool { return sum.isOver(now) })
	}

	key := symptomKey{kind: s.Kind, game: s.Game, code: s.Code}
	if s.IsMalformed && s.Code == protocol.CodeInvalid { // count by event, so routine rejections do not hide an outdated client app
		key.event = s.Event[:min(len(s.Event), 64)]
	}
	if r.sums[key] == nil && len(r.sums) >= maxSymptoms {
		key.event = ""
	}
	if sum := r.sums[key]; sum != nil {
		return sum
	}

	labels := []string{s.Game}
	if s.Kind == RefusedCasts {
		labels = append(labels, string(s.Code))
	}
	sum := &symptomSum{Kind: s.Kind, Game: s.Game, Code: s.Code, counter: r.counters[s.Kind].WithLabelValues(labels...)}
	key.event = strings.Clone(key.event)
	r.sums[key] = sum
	return sum
}

// Current returns the aggregated symptoms that have reached notableCount: crash loops first, and then the most frequent.
func (r *SymptomRegistry) Current(now time.Time) (list []Symptom) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, sum := range sched.Range(r.sums) {
		if now.Sub(sum.LoopsUntil) > symptomTTL {
			sum.LoopsUntil = time.Time{}
		}
		if !sum.isOver(now) && sum.Count >= notableCount[sum.Kind] {
			list = append(list, sum.Symptom)
		}
	}

	slices.SortFunc(list, func(a, b Symptom) int {
		return cmp.Or(b.LoopsUntil.Compare(a.LoopsUntil), b.Count-a.Count, strings.Compare(a.Topic, b.Topic))
	})
	return list
}

func (r *Runtime) reportSymptom(s Symptom) {
	if r.deps.OnSymptom == nil {
		return
	}

	s.Game = "?"
	name, _, _ := strings.Cut(s.Topic, ":")
	if g := r.deps.Games[name]; g != nil {
		s.Game = g.Name
	}
	r.deps.OnSymptom(s)
}

// ReportCastAnswer reports the reply to a client's cast, if it is a rejection. Call it before the next handler.
func (r *Runtime) ReportCastAnswer(topic, event string, a *part.Reply) {
	if a.Code == protocol.CodeOK {
		return
	}

	isUndecodable := a.Code == protocol.CodeInvalid && !r.local.Context.Outcome().MayChange
	r.reportSymptom(Symptom{Kind: RefusedCasts, Topic: topic, Event: event, Code: a.Code, Cause: a.Text, Count: 1,
		IsMalformed: isUndecodable || a.Code == protocol.CodeNotFound})
}

// ReportLockout reports that a player cannot use a topic, because it has the maximum number of parts. example is one of their topics.
func (r *Runtime) ReportLockout(topic string, parts int, example string) {
	r.reportSymptom(Symptom{Kind: Lockouts, Topic: topic, Cause: fmt.Sprintf("%s has %d parts, such as %s", r.Key, parts, example), Count: 1})
}

// reportDroppedTicks is called for a tick that is due.
func (r *Runtime) reportDroppedTicks(now time.Time, p *Part, tick actor.Timer) {
	if p == nil || tick.Period <= 0 {
		return
	}

	count := int(now.Sub(tick.At) / tick.Period)
	cause := "the worker is behind"
	if r.IsBusy() {
		count++
		cause = "the copy, the store or a receiver of Deliver is behind"
	}
	if count > 0 {
		r.reportSymptom(Symptom{Kind: DroppedTicks, Topic: p.Topic, Cause: cause, Count: count})
	}
}

// publishPanic reports a panic as a dead letter and as a symptom.
func (r *Runtime) publishPanic(p *Part, letter actor.DeadLetter) {
	r.deps.OnDeadLetter(letter)

	s := Symptom{Kind: Panics, Topic: p.Topic, Cause: letter.Cause, Count: 1}
	if m := r.local.Context.Message; m != nil {
		s.Event = m.Event
	} else {
		s.LoopsUntil = letter.QuarantinedUntil
	}
	r.reportSymptom(s)
}
