package show

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"gamed/games/trivia"
	"gamed/internal/admin"
	"gamed/internal/base/limit"
)

const (
	readTimeout    = 10 * time.Second // per row; long enough for a failover
	maxReads       = 8                // concurrent reads per node; anybody can trigger one
	maxReadsOfAddr = 2                // those that one address may trigger
	maxCachedBytes = 16 << 20
	cacheOverhead  = 256 // bytes charged per cache entry, in addition to its picture
)

// servingNode is what the routes need of their node.
type servingNode interface {
	ReadRoom(ctx context.Context, topic, rowKey string) (admin.RoomState, error)
	Ready() (bool, []string)
}

// site serves the HTTP routes of one node for shows, such as the landing page, pictures and imports. They read their data from rooms.
type site struct {
	node    servingNode
	reads   *semaphore.Weighted
	turns   *limit.Turns
	imports *semaphore.Weighted // one at a time, which bounds their memory
	loads   singleflight.Group  // the whole audience asks for a picture in the same moment

	mu          sync.Mutex // guards the fields below
	pictures    map[string][]byte
	cachedIDs   []string // the oldest first
	cachedBytes int
}

func newSite(n servingNode) *site {
	return &site{node: n, reads: semaphore.NewWeighted(maxReads), turns: limit.NewTurns(maxReadsOfAddr), imports: semaphore.NewWeighted(1),
		pictures: map[string][]byte{}}
}

// readInTurn calls read within the share of the request's address. Anybody can invent ids, and while the store is slow each such read
// takes seconds.
func (s *site) readInTurn(r *http.Request, read func() error) error {
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // all requests without an address count as one
	return s.turns.Do(r.Context(), from.Addr(), read)
}

// readRow decodes a row into v. The key "" is the table's first row.
func (s *site) readRow(ctx context.Context, topic, table, key string, v any) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if err := s.reads.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.reads.Release(1)

	room, err := s.node.ReadRoom(ctx, topic, key)
	if err != nil {
		return err
	}
	rows := room.Tables[table].Rows
	if len(rows) == 0 {
		return admin.ErrNotFound
	}
	return json.Unmarshal(rows[0].Value, v)
}

// readChunk returns one chunk of an uploaded file, and the number of its chunks. A picture counts as missing unless isPicture is set, and
// any other file if it is set.
func (s *site) readChunk(ctx context.Context, id string, index int, isPicture bool) (data []byte, count int, err error) {
	topic, ok := trivia.FileTopic(id)
	if !ok {
		return nil, 0, admin.ErrNotFound
	}

	var chunk struct {
		Data    string
		Count   int
		Picture bool
	}
	if err := s.readRow(ctx, topic, trivia.ChunksTable, strconv.Itoa(index), &chunk); err != nil {
		return nil, 0, err
	}

	data, err = base64.StdEncoding.DecodeString(chunk.Data)
	if err != nil || chunk.Picture != isPicture {
		return nil, 0, admin.ErrNotFound
	}
	return data, chunk.Count, nil
}

func (s *site) readFile(ctx context.Context, id string, isPicture bool) ([]byte, error) {
	content, count, err := s.readChunk(ctx, id, 0, isPicture)
	for index := 1; index < count && err == nil; index++ {
		var data []byte
		data, _, err = s.readChunk(ctx, id, index, isPicture)
		content = append(content, data...)
	}
	return content, err
}

func (s *site) servePicture(w http.ResponseWriter, r *http.Request) {
	id := r.PathValue("id")
	s.serveCached(w, r, "plain "+id, func() ([]byte, error) { return s.readPicture(r.Context(), id) })
}

func (s *site) readPicture(ctx context.Context, id string) ([]byte, error) {
	picture, err := s.readFile(ctx, id, true)
	if err == nil && !isPicture(picture) { // an HTML page uploaded by one host could read the tokens of others
		return nil, admin.ErrNotFound
	}
	return picture, err
}

// serveCached serves a picture from the cache, and calls read on a miss.
func (s *site) serveCached(w http.ResponseWriter, r *http.Request, key string, read func() ([]byte, error)) {
	picture, isCached := s.findCachedPicture(key)
	if !isCached { // the turn comes first, or others would share a load that waits behind all requests of this address
		err := s.readInTurn(r, func() (err error) {
			picture, err = s.shareLoad(r.Context(), key, read)
			return err
		})
		if err != nil {
			writeReadError(w, err)
			return
		}
	}

	w.Header().Set("Content-Type", "application/octet-stream")
	if isPicture(picture) {
		w.Header().Set("Content-Type", http.DetectContentType(picture))
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(picture)))
	w.Header().Set("Cache-Control", "max-age=86400, immutable")
	_, _ = w.Write(picture)
}

// isPicture is false for SVG, which may have scripts.
func isPicture(content []byte) bool {
	return strings.HasPrefix(http.DetectContentType(content), "image/")
}

// shareLoad loads a picture, or waits for the request that is loading it.
func (s *site) shareLoad(ctx context.Context, key string, read func() ([]byte, error)) ([]byte, error) {
	load := func() (any, error) { return s.loadPicture(ctx, key, read) }
	loaded, err, _ := s.loads.Do(key, load)
	for errors.Is(err, context.Canceled) && ctx.Err() == nil { // the client whose request did the reading has gone
		loaded, err, _ = s.loads.Do(key, load)
	}
	return loaded.([]byte), err
}

func (s *site) findCachedPicture(key string) (picture []byte, isCached bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	picture, isCached = s.pictures[key]
	return picture, isCached
}

// loadPicture runs only once at a time for a key.
func (s *site) loadPicture(ctx context.Context, key string, read func() ([]byte, error)) ([]byte, error) {
	if picture, isCached := s.findCachedPicture(key); isCached {
		return picture, nil
	}

	picture, err := read()
	if err != nil {
		return nil, errors.Join(err, ctx.Err())
	}
	s.cachePicture(key, picture)
	return picture, nil
}

func (s *site) cachePicture(id string, picture []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.pictures[id] = picture
	s.cachedIDs = append(s.cachedIDs, id)
	s.cachedBytes += len(picture) + cacheOverhead
	for s.cachedBytes > maxCachedBytes {
		s.cachedBytes -= len(s.pictures[s.cachedIDs[0]]) + cacheOverhead
		delete(s.pictures, s.cachedIDs[0])
		s.cachedIDs = s.cachedIDs[1:]
	}
}

func writeReadError(w http.ResponseWriter, err error) {
	w.Header().Set("Cache-Control", "no-store")
	if errors.Is(err, admin.ErrNotFound) {
		http.Error(w, "There is no such file: upload it again.", http.StatusNotFound)
		return
	}
	http.Error(w, "The file cannot be read now: try again.", http.StatusServiceUnavailable)
}
