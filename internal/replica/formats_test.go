package replica

import (
	"testing"
	"time"

	"gamed/internal/envelope/envelopetest"
	"gamed/internal/store"
)

func TestFormats(t *testing.T) {
	u := update{stream: streamID{1, 2}, number: 3, action: whole, version: store.Version{Term: 4, Count: 5}, isDurable: true,
		idle: time.Second, body: []byte("body"), position: 6, stored: store.Version{Term: 7, Count: 8}}
	inDatabase := u
	inDatabase.storedBatch = store.Version{Term: 9, Count: 10}
	c := confirmation{streamID{1, 2}, 3, 4, 5, 6, true}
	envelopetest.Golden(t, &syncMessage{},
		envelopetest.Bytes{Name: "update", Encoded: u.appendEncoded(nil)},
		envelopetest.Bytes{Name: "confirmation", Encoded: c.appendEncoded(nil)},
		envelopetest.Bytes{Name: "update with the batch of a database", Encoded: inDatabase.appendEncoded(nil)})
}
