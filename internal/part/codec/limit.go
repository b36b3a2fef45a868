package codec

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"unsafe"
)

// limitCheck validates a field against its tag `limit:"1..100"`. The tag limits a number, the bytes of a string, or the length of a list or
// map. Either bound may be omitted. A field that is missing from the payload is zero, and is checked too.
type limitCheck func(p unsafe.Pointer) error

func parseLimit(tag string, t reflect.Type) (limitCheck, error) {
	size := t.Size()
	if t == durationType { // in the unit that the client sends
		return newRangeCheck(tag, " ms", math.MinInt64, math.MaxInt64, parseInt, func(p unsafe.Pointer) int64 { return loadInt(p, size) / 1e6 })
	}

	switch t.Kind() {
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return newRangeCheck(tag, "", math.MinInt64, math.MaxInt64, parseInt, func(p unsafe.Pointer) int64 { return loadInt(p, size) })
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		parse := func(s string) (uint64, error) { return strconv.ParseUint(s, 10, 64) }
		return newRangeCheck(tag, "", 0, math.MaxUint64, parse, func(p unsafe.Pointer) uint64 { return loadUint(p, size) })
	case reflect.Float32, reflect.Float64:
		parse := func(s string) (float64, error) { return strconv.ParseFloat(s, t.Bits()) }
		return newRangeCheck(tag, "", math.Inf(-1), math.Inf(1), parse, func(p unsafe.Pointer) float64 {
			if size == 4 {
				return float64(*(*float32)(p))
			}
			return *(*float64)(p)
		})
	case reflect.String:
		return newRangeCheck(tag, " bytes", 0, math.MaxInt64, parseInt, func(p unsafe.Pointer) int64 { return int64(len(*(*string)(p))) })
	case reflect.Slice:
		unit := " values"
		if t.Elem().Kind() == reflect.Uint8 {
			unit = " bytes"
		}
		return newRangeCheck(tag, unit, 0, math.MaxInt64, parseInt, func(p unsafe.Pointer) int64 { return int64((*sliceHeader)(p).len) })
	case reflect.Map:
		return newRangeCheck(tag, " values", 0, math.MaxInt64, parseInt,
			func(p unsafe.Pointer) int64 { return int64(reflect.NewAt(t, p).Elem().Len()) })
	}
	return nil, fmt.Errorf("%s has no limit", t)
}

func parseInt(s string) (int64, error) { return strconv.ParseInt(s, 10, 64) }

// newRangeCheck builds the check for a limit tag. lowest and highest are the default bounds.
func newRangeCheck[T int64 | uint64 | float64](tag, unit string, lowest, highest T, parse func(string) (T, error),
	get func(unsafe.Pointer) T) (limitCheck, error) {
	low, high, ok := strings.Cut(tag, "..")
	from := lowest
	to := highest
	var err1, err2 error
	if low != "" {
		from, err1 = parse(low)
	}
	if high != "" {
		to, err2 = parse(high)
	}

	isRange := ok && low+high != "" && from <= to
	if !isRange || err1 != nil || err2 != nil {
		return nil, fmt.Errorf("limit %q: want for example 1..100, 1.. or ..100", tag)
	}

	text := low + " to " + high + unit
	switch {
	case high == "":
		text = "at least " + low + unit
	case low == "":
		text = "at most " + high + unit
	}

	return func(p unsafe.Pointer) error {
		if v := get(p); cmp.Less(v, from) || v > to { // NaN is less than any number
			return wantError(fmt.Sprintf("%s, got %v", text, v))
		}
		return nil
	}, nil
}
