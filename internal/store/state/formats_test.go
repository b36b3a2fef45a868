package state

import (
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	var c Change
	c.Put("put", []byte("value"))
	c.Extend("extended", []byte("more"))
	c.Delete("deleted")
	envelopetest.Golden(t, envelopetest.Bytes{Name: "change", Encoded: c.Append(nil)})
}
