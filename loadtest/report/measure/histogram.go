package measure

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// longest is the longest duration that a histogram tells from longer ones.
const longest = 10 * time.Minute

// Histogram counts durations from 1 µs to 10 min, with an error of at most 1 %. It may be used from any goroutine.
type Histogram struct {
	mu     sync.Mutex // guards h
	values *hdrhistogram.Histogram
}

// NewHistogram returns an empty histogram.
func NewHistogram() *Histogram {
	return &Histogram{values: hdrhistogram.New(1, longest.Microseconds(), 2)}
}

// Add counts a duration.
func (l *Histogram) Add(d time.Duration) {
	l.add(Bin{min(max(d, time.Microsecond), longest).Microseconds(), 1})
}

func (l *Histogram) add(bins ...Bin) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range bins {
		_ = l.values.RecordValues(b[0], b[1]) // cannot fail: the value is in range
	}
}

// Take returns the counts and begins anew.
func (l *Histogram) Take() (bins Bins) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.values.TotalCount() == 0 {
		return nil
	}

	for _, b := range l.values.Distribution() {
		if b.Count > 0 {
			bins = append(bins, Bin{b.To, b.Count})
		}
	}

	l.values.Reset()
	return bins
}

// Bin is a duration in microseconds and how often it occurred.
type Bin [2]int64

// Bins are the counts of a histogram, sorted by duration. They are small enough to be sent each second.
type Bins []Bin

// Histogram adds several counts.
func (b Bins) Histogram() *Histogram {
	h := NewHistogram()
	h.add(b...)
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
	P99   float64 `json:"p99_ms"`
	Max   float64 `json:"max_ms"`
}

// Latency returns the summary.
func (l *Histogram) Latency() Latency {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Latency{Count: l.values.TotalCount(), P50: ms(l.values.ValueAtQuantile(50)), P99: ms(l.values.ValueAtQuantile(99)),
		Max: ms(l.values.Max())}
}

// ms converts microseconds to milliseconds with two decimals.
func ms(us int64) float64 { return math.Round(float64(us)/10) / 100 }

// Percentile is a point of a distribution: the part At (in percent) of all durations was at most MS.
type Percentile struct {
	At float64 `json:"at"`
	MS float64 `json:"ms"`
}

// Percentiles returns the points of a percentile plot. They get denser towards 100 %, where the slow calls are.
func (l *Histogram) Percentiles() (out []Percentile) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.values.TotalCount() == 0 {
		return nil
	}
	for _, b := range l.values.CumulativeDistribution() {
		out = append(out, Percentile{b.Quantile, ms(b.ValueAt)})
	}
	return out
}

// String formats the distribution for people.
func (l Latency) String() string {
	if l.Count == 0 {
		return "none"
	}
	return fmt.Sprintf("p50 %s, p99 %s, max %s", Text(l.P50), Text(l.P99), Text(l.Max))
}

// Text formats milliseconds for people, with the precision that matters: 0.85 ms, 12 ms, 3.4 s.
func Text(ms float64) string {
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
	return merge(out, nil)
}
