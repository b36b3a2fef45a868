package measure

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// maxDuration is the longest duration that a histogram distinguishes from longer ones.
const maxDuration = 10 * time.Minute

// Histogram counts durations from 1 µs to 10 min, with an error of at most 1 %. It is safe for concurrent use.
type Histogram struct {
	mu     sync.Mutex // guards values
	values *hdrhistogram.Histogram
}

// NewHistogram returns an empty histogram.
func NewHistogram() *Histogram {
	return &Histogram{values: hdrhistogram.New(1, maxDuration.Microseconds(), 2)}
}

// Add counts a duration.
func (h *Histogram) Add(d time.Duration) {
	h.addBins(Bin{min(max(d, time.Microsecond), maxDuration).Microseconds(), 1})
}

func (h *Histogram) addBins(bins ...Bin) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, b := range bins {
		_ = h.values.RecordValues(b[0], b[1]) // cannot fail: the value is in range
	}
}

// Take returns the counts and resets the histogram.
func (h *Histogram) Take() Bins {
	h.mu.Lock()
	defer h.mu.Unlock()

	bins := h.listBins()
	h.values.Reset()
	return bins
}

// listBins returns the counts. The caller holds the mutex.
func (h *Histogram) listBins() (bins Bins) {
	if h.values.TotalCount() == 0 {
		return nil
	}

	for _, b := range h.values.Distribution() {
		if b.Count > 0 {
			bins = append(bins, Bin{b.To, b.Count})
		}
	}
	return bins
}

// Bin is a duration in microseconds and how often it occurred.
type Bin [2]int64

// Bins are the counts of a histogram, sorted by duration. They are small enough to be sent each second.
type Bins []Bin

// Histogram returns a histogram with the counts of all bins.
func (b Bins) Histogram() *Histogram {
	h := NewHistogram()
	h.addBins(b...)
	return h
}

// Over returns the durations that are longer than the limit.
func (b Bins) Over(limit time.Duration) Bins {
	return slices.DeleteFunc(slices.Clone(b), func(one Bin) bool { return one[0] <= limit.Microseconds() })
}

// Latency is a distribution of durations, in milliseconds.
type Latency struct {
	Count int64   `json:"count"`
	P50   float64 `json:"p50_ms"`
	P90   float64 `json:"p90_ms"`
	P99   float64 `json:"p99_ms"`
	Max   float64 `json:"max_ms"`
}

// Latency returns the summary.
func (h *Histogram) Latency() Latency {
	h.mu.Lock()
	defer h.mu.Unlock()
	return Latency{
		Count: h.values.TotalCount(),
		P50:   microsToMillis(h.values.ValueAtQuantile(50)),
		P90:   microsToMillis(h.values.ValueAtQuantile(90)),
		P99:   microsToMillis(h.values.ValueAtQuantile(99)),
		Max:   microsToMillis(h.values.Max()),
	}
}

// microsToMillis converts microseconds to milliseconds with two decimals.
func microsToMillis(us int64) float64 { return math.Round(float64(us)/10) / 100 }

// Percentile is a point of a distribution: the share At (in percent) of all durations was at most MS.
type Percentile struct {
	At float64 `json:"at"`
	MS float64 `json:"ms"`
}

// Percentiles returns the points of a percentile plot. They get denser towards 100 %, where the slow calls are.
func (h *Histogram) Percentiles() (out []Percentile) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.values.TotalCount() == 0 {
		return nil
	}
	for _, b := range h.values.CumulativeDistribution() {
		out = append(out, Percentile{b.Quantile, microsToMillis(b.ValueAt)})
	}
	return out
}

// String formats the distribution for display.
func (l Latency) String() string {
	if l.Count == 0 {
		return "none"
	}
	return fmt.Sprintf("p50 %s, p99 %s, max %s", FormatMillis(l.P50), FormatMillis(l.P99), FormatMillis(l.Max))
}

// FormatMillis formats milliseconds for display, with the precision that matters: 0.85 ms, 12 ms, 3.4 s.
func FormatMillis(ms float64) string {
	switch {
	case ms >= 10_000:
		return fmt.Sprintf("%.0f s", ms/1000)
	case ms >= 1000:
		return fmt.Sprintf("%.1f s", ms/1000)
	case ms >= 10:
		return fmt.Sprintf("%.0f ms", ms)
	case ms >= 1:
		return fmt.Sprintf("%.1f ms", ms)
	}
	return fmt.Sprintf("%.2f ms", ms)
}

// heatPerDecade is the number of rows of a heat map between 1 ms and 10 ms, between 10 ms and 100 ms, and so on.
const heatPerDecade = 8

// Heat sums the counts up for a heat map. The first number of each bin is its row: durations from 10^(row/8) µs.
func (b Bins) Heat() (out []Bin) {
	for _, one := range b {
		out = append(out, Bin{int64(math.Log10(float64(one[0])) * heatPerDecade), one[1]})
	}
	return mergeBins(out, nil)
}
