package show

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"gamed/games/trivia"
	"gamed/internal/admin"
	"gamed/internal/testkit/tier"
)

var pictureID = strings.Repeat("a", 32)

// nodeWithSilentStore has one picture in memory. Any other room must be loaded, and the store does not reply.
type nodeWithSilentStore struct{}

func (nodeWithSilentStore) Ready() (bool, []string) { return true, nil }

func (nodeWithSilentStore) ReadRoom(ctx context.Context, topic, _ string) (admin.RoomState, error) {
	if known, _ := trivia.FileTopic(pictureID); topic != known {
		<-ctx.Done()
		return admin.RoomState{}, ctx.Err()
	}

	row := fmt.Sprintf(`{"data": %q, "count": 16, "picture": true}`, base64.StdEncoding.EncodeToString([]byte("GIF89a")))
	return admin.RoomState{Tables: map[string]admin.StoredTable{trivia.ChunksTable: {Rows: []admin.Row{{Value: []byte(row)}}}}}, nil
}

// One address asks for things that do not exist. It is also the first to ask for the question's picture, so others could wait for its read.
func TestPictures_OneAddressDelaysNoOther(t *testing.T) {
	for _, flood := range []string{"/pictures/%032x", "/pictures/ahead/%032x", "/trivia/import/%032x", "/?pin=1%05d"} {
		tier.InFakeTime(t, func(t *testing.T) {
			mux := http.NewServeMux()
			for pattern, handler := range newSite(nodeWithSilentStore{}).routes(false) {
				mux.Handle(pattern, handler)
			}
			ctx, cancel := context.WithCancel(t.Context())
			get := func(from, path string) (status int) {
				r := httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil)
				r.RemoteAddr = from
				w := httptest.NewRecorder()
				mux.ServeHTTP(w, r)
				return w.Code
			}

			var attacker sync.WaitGroup
			defer attacker.Wait()
			defer cancel()
			for i := range 100 {
				attacker.Go(func() { get(fmt.Sprintf("[2001:db8::%x]:1", i), fmt.Sprintf(flood, i)) })
			}
			synctest.Wait()
			attacker.Go(func() { get("[2001:db8::1]:1", "/pictures/"+pictureID) })
			synctest.Wait()

			began := time.Now()
			for _, from := range []string{"192.0.2.1:1", "[2001:db8::1]:2"} { // the second shares the address, and needs only the cache
				if status := get(from, "/pictures/"+pictureID); status != http.StatusOK || time.Since(began) > 0 {
					t.Errorf("beside %s, %s got status %d after %v, want 200 at once", flood, from, status, time.Since(began))
				}
			}
		})
	}
}
