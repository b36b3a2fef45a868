package replica

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging/metric"
)

type storeMetrics struct {
	seconds                    *prometheus.HistogramVec
	failures                   *prometheus.CounterVec
	written, refused, wentBack prometheus.Counter
}

func newStoreMetrics(sw *StoreWriter) *storeMetrics {
	group := metric.Of(sw.opt.Registerer, "store")
	m := &storeMetrics{
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "gamed", Subsystem: "store", Name: "seconds",
			Help:    "Seconds that the store took to write one batch, or for one load.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 15)}, []string{"op"}),
		failures: group.Counters("failures_total", "Writes to the store and loads from it that failed.", "op"),
		written:  group.Counter("written_total", "Records of players and rooms written to the store."),
		wentBack: group.Counter("went_back_total", "Times that the database was missing writes which it had committed."),
		refused:  group.Counter("late_total", "Batches that the database rejected: it knows a newer owner, or has lost committed writes."),
	}

	for _, op := range []string{"write", "load"} {
		m.seconds.WithLabelValues(op)
		m.failures.WithLabelValues(op)
	}

	s := &sw.partitions.storeQueues
	sw.opt.Registerer.MustRegister(m.seconds)
	sw.opt.Registerer.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "gamed_store_repaired_total",
		Help: "Entities that were missing, older or damaged in this node's files, and were taken from those of another node."},
		func() float64 { return float64(s.recovered.Load()) }))
	group.GaugeFunc("unsaved", "Entities whose last change is not persisted yet.", func() float64 { return float64(s.records.Load()) })
	group.GaugeFunc("unsaved_bytes", "Bytes of changes that are not persisted yet.", func() float64 { return float64(s.bytes.Load()) })
	group.GaugeFunc("oldest_unsaved_seconds", "Seconds since the current write to the store was first tried; 0: no write is under way.",
		func() float64 { return sw.currentWriteDuration().Seconds() })

	group.GaugeFunc("breaker", "0: the store is healthy; 2: it is failing, and durable commands are rejected.", func() float64 {
		if sw.partitions.StoreFailure() != nil {
			return 2
		}
		return 0
	})
	return m
}

// RepairedCount returns gamed_store_repaired_total. It is 0 for a nil StoreWriter.
func (sw *StoreWriter) RepairedCount() int64 {
	if sw == nil {
		return 0
	}
	return sw.partitions.storeQueues.recovered.Load()
}

func (m *storeMetrics) recordOperation(op string, began time.Time, err error) {
	m.seconds.WithLabelValues(op).Observe(time.Since(began).Seconds())
	if err != nil {
		m.failures.WithLabelValues(op).Inc()
	}
}
