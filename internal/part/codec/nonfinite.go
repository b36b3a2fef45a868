package codec

import (
	"fmt"
	"math"
	"strings"
	"sync/atomic"

	"gamed/internal/wire"
)

// onNonFinite is nil in production, because the search reads each message a second time.
var onNonFinite atomic.Pointer[func(typeName, field string)]

// OnNonFinite makes all codecs of this process call report for a [Message] with a NaN or an infinity. JSON has no such numbers.
func OnNonFinite(report func(typeName, field string)) { onNonFinite.Store(&report) }

// reportNonFinite checks the value that begins at b[start], and returns b.
func (c *Codec) reportNonFinite(b []byte, start int) []byte {
	report := onNonFinite.Load()
	if report == nil || c.use != Message {
		return b
	}

	cur := wire.NewCursor(b[start:])
	if path, isFound := findNonFinite(&cur); isFound {
		(*report)(c.typ.String(), strings.TrimPrefix(path, "."))
	}
	return b
}

// findNonFinite reads one value, and returns the path of its first NaN or infinity, such as ".balls[2].x".
func findNonFinite(cur *wire.Cursor) (path string, isFound bool) {
	if n, ok := cur.Array(); ok {
		for i := range n {
			if path, isFound := findNonFinite(cur); isFound {
				return fmt.Sprintf("[%d]%s", i, path), true
			}
		}
		return "", false
	}

	if n, ok := cur.Map(); ok {
		for range n {
			key, isText := cur.Text()
			if !isText {
				cur.Skip()
			}
			if path, isFound := findNonFinite(cur); isFound {
				return "." + string(key) + path, true
			}
		}
		return "", false
	}

	v, isFloat := cur.Float()
	if !isFloat {
		cur.Skip()
	}
	return "", math.IsNaN(v) || math.IsInf(v, 0)
}
