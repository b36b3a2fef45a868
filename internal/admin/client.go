package admin

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// Client is a client for the admin port of one node. Its methods are named after the operations in docs/reference/openapi.yaml, and are
// safe for concurrent use. An error is a *StatusError if the node rejected the request. Otherwise it wraps ErrUnreachable.
type Client struct {
	URL   string       // such as http://127.0.0.1:7303
	Token string       // "": send none
	HTTP  *http.Client // nil: http.DefaultClient
}

const (
	clientTimeout    = 12 * time.Second // for one request. It is longer than the server's own deadline, so that the server's error arrives
	maxResponseBytes = 64 << 20         // bytes
)

// ErrUnreachable means that no complete response was received.
var ErrUnreachable = errors.New("cannot reach the admin port")

// StatusError is a response with an HTTP status of 400 or more.
type StatusError struct {
	Status int
	Body   []byte // usually a Failure
}

func (e *StatusError) Error() string {
	var f Failure
	if json.Unmarshal(e.Body, &f) != nil || f.Error == "" {
		return fmt.Sprintf("%d %s (is this an admin port of gamed?)", e.Status, http.StatusText(e.Status))
	}
	return fmt.Sprintf("%s (%s)", f.Error, f.Hint)
}

// Ready reports whether the node accepts players. A node that is not ready is not an error.
func (c *Client) Ready(ctx context.Context) (Readiness, error) {
	r, err := getJSON[Readiness](ctx, c, "/readyz")
	if refusal, ok := errors.AsType[*StatusError](err); ok && refusal.Status == http.StatusServiceUnavailable {
		err = c.wrapUnreachable(json.Unmarshal(refusal.Body, &r))
	}
	return r, err
}

// Members returns all known nodes.
func (c *Client) Members(ctx context.Context) ([]Member, error) {
	return getJSON[[]Member](ctx, c, "/api/v1/members")
}

// Table returns the node's partition table.
func (c *Client) Table(ctx context.Context) (Table, error) {
	return getJSON[Table](ctx, c, "/api/v1/table")
}

// Locate returns the nodes that hold a key.
func (c *Client) Locate(ctx context.Context, key string) (Location, error) {
	return getJSON[Location](ctx, c, "/api/v1/locate?key="+url.QueryEscape(key))
}

// Players returns a page of the list of players. The first has the cursor "".
func (c *Client) Players(ctx context.Context, query ListQuery) (PlayersPage, error) {
	return getJSON[PlayersPage](ctx, c, "/api/v1/players?"+query.encode())
}

// Rooms returns a page of the list of rooms.
func (c *Client) Rooms(ctx context.Context, query ListQuery) (RoomsPage, error) {
	return getJSON[RoomsPage](ctx, c, "/api/v1/rooms?"+query.encode())
}

// Trace calls each for every run of a room's or player's handlers. The first line confirms that tracing has started. It returns as
// WatchEvents does.
func (c *Client) Trace(ctx context.Context, topicOrPlayer string, each func(TraceLine) (more bool, err error)) error {
	return watchStream(ctx, c, "/api/v1/entities/"+url.PathEscape(topicOrPlayer)+"/trace", each)
}

// Player describes one player.
func (c *Client) Player(ctx context.Context, name string) (Player, error) {
	return getJSON[Player](ctx, c, "/api/v1/players/"+url.PathEscape(name))
}

// Supervision returns the workers of all nodes.
func (c *Client) Supervision(ctx context.Context) (Supervision, error) {
	return getJSON[Supervision](ctx, c, "/api/v1/supervision")
}

// DeadLetters returns the newest dead letters of a node; "": of all nodes.
func (c *Client) DeadLetters(ctx context.Context, node string, limit int) (DeadLettersPage, error) {
	return getJSON[DeadLettersPage](ctx, c, fmt.Sprintf("/api/v1/deadletters?limit=%d&node=%s", limit, url.QueryEscape(node)))
}

// Events returns the events whose Seq is larger than after, oldest first.
func (c *Client) Events(ctx context.Context, after uint64) ([]Event, error) {
	return getJSON[[]Event](ctx, c, fmt.Sprintf("/api/v1/events?after=%d", after))
}

// Stats returns the current statistics.
func (c *Client) Stats(ctx context.Context) (Stats, error) {
	return getJSON[Stats](ctx, c, "/api/v1/stats")
}

// History returns the statistics of the last hour.
func (c *Client) History(ctx context.Context) ([]Sample, error) {
	return getJSON[[]Sample](ctx, c, "/api/v1/history")
}

// Verdict reports the cluster's health.
func (c *Client) Verdict(ctx context.Context) (Verdict, error) {
	return getJSON[Verdict](ctx, c, "/api/v1/verdict")
}

// Limits returns the node's limits.
func (c *Client) Limits(ctx context.Context) ([]Limit, error) {
	return getJSON[[]Limit](ctx, c, "/api/v1/limits")
}

// Recovery reports what Recover would do.
func (c *Client) Recovery(ctx context.Context) (Recovery, error) {
	return getJSON[Recovery](ctx, c, "/api/v1/recovery")
}

// Debug returns a node's files for a bug report.
func (c *Client) Debug(ctx context.Context, node string) (map[string][]byte, error) {
	return getJSON[map[string][]byte](ctx, c, "/debug/bundle/"+url.PathEscape(node))
}

// PlayerState returns what the games have stored for a player, by topic. With a topic it returns only that topic's state.
func (c *Client) PlayerState(ctx context.Context, name, topic string) (json.RawMessage, error) {
	return getJSON[json.RawMessage](ctx, c, "/api/v1/players/"+url.PathEscape(name)+"/state?topic="+url.QueryEscape(topic))
}

// RoomState returns what a game has stored for a room. If key is not empty, it returns only the rows with that key from the room's tables.
func (c *Client) RoomState(ctx context.Context, topic, key string) (RoomState, error) {
	return getJSON[RoomState](ctx, c, "/api/v1/rooms/"+url.PathEscape(topic)+"/state?key="+url.QueryEscape(key))
}

// Erase permanently deletes a player.
func (c *Client) Erase(ctx context.Context, player string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/players/"+url.PathEscape(player)+"/erase", nil)
}

// Account reports whether a player is linked to an account, has been erased, or is banned.
func (c *Client) Account(ctx context.Context, player string) (Account, error) {
	return getJSON[Account](ctx, c, "/api/v1/players/"+url.PathEscape(player)+"/account")
}

// Link links a guest to an account.
func (c *Client) Link(ctx context.Context, tokens Link) (account Account, err error) {
	err = c.postJSON(ctx, linkPath, tokens, &account)
	return account, err
}

// Ban ends a player's session, and rejects further logins.
func (c *Client) Ban(ctx context.Context, player string, ban Ban) error {
	return c.postJSON(ctx, "/api/v1/players/"+url.PathEscape(player)+"/ban", ban, nil)
}

// Unban lifts a ban.
func (c *Client) Unban(ctx context.Context, player string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/players/"+url.PathEscape(player)+"/unban", nil)
}

// Deliver runs a handler of game.OnDeliver once for each idempotency key, and returns its outcome, which may be a rejection. After
// ErrUnreachable or the status 503, retry with the same key.
func (c *Client) Deliver(ctx context.Context, key string, m Message) (Outcome, error) {
	return c.postMessage(ctx, deliverPath, key, m)
}

// Ask runs a handler of game.OnAsk, and returns its reply or rejection. It changes nothing.
func (c *Client) Ask(ctx context.Context, m Message) (Outcome, error) {
	return c.postMessage(ctx, askPath, "", m)
}

func (c *Client) postMessage(ctx context.Context, path, key string, m Message) (out Outcome, err error) {
	body, err := json.Marshal(m)
	if err != nil {
		return out, err
	}
	err = c.sendAndDecode(ctx, request{method: http.MethodPost, path: path, key: key, body: body}, &out)
	if refusal, ok := errors.AsType[*StatusError](err); ok && refusal.Status == http.StatusUnprocessableEntity {
		err = c.wrapUnreachable(json.Unmarshal(refusal.Body, &out))
	}
	return out, err
}

// Recover forms a new cluster from the reachable nodes.
func (c *Client) Recover(ctx context.Context) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/recovery", nil)
}

// Drain starts draining a node.
func (c *Client) Drain(ctx context.Context, node string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/nodes/"+url.PathEscape(node)+"/drain", nil)
}

// Undrain makes a drained node take partitions and players again.
func (c *Client) Undrain(ctx context.Context, node string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/nodes/"+url.PathEscape(node)+"/undrain", nil)
}

// Decommission starts the permanent removal of a node.
func (c *Client) Decommission(ctx context.Context, node string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/nodes/"+url.PathEscape(node)+"/decommission", nil)
}

// Loss reports what Forget would lose.
func (c *Client) Loss(ctx context.Context, node string) (Loss, error) {
	return getJSON[Loss](ctx, c, "/api/v1/nodes/"+url.PathEscape(node)+"/loss")
}

// Forget removes a missing node. State that only it had is lost.
func (c *Client) Forget(ctx context.Context, node string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/nodes/"+url.PathEscape(node)+"/forget", nil)
}

// Kick ends a player's session.
func (c *Client) Kick(ctx context.Context, player string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/players/"+url.PathEscape(player)+"/kick", nil)
}

// Revoke revokes all tokens issued to a player so far.
func (c *Client) Revoke(ctx context.Context, player string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/players/"+url.PathEscape(player)+"/revoke", nil)
}

// Unrevoke undoes Revoke.
func (c *Client) Unrevoke(ctx context.Context, player string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/players/"+url.PathEscape(player)+"/unrevoke", nil)
}

// Revocations lists the players whose tokens are revoked.
func (c *Client) Revocations(ctx context.Context) ([]Revocation, error) {
	return getJSON[[]Revocation](ctx, c, "/api/v1/revocations")
}

// RetryLetter resends a dead letter.
func (c *Client) RetryLetter(ctx context.Context, id string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/deadletters/"+url.PathEscape(id)+"/retry", nil)
}

// DropLetter deletes a dead letter.
func (c *Client) DropLetter(ctx context.Context, id string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/deadletters/"+url.PathEscape(id)+"/drop", nil)
}

// CloseRoom ends all memberships of a room.
func (c *Client) CloseRoom(ctx context.Context, topic string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/rooms/"+url.PathEscape(topic)+"/close", nil)
}

// Release lets the quarantined handlers of a room or player run again.
func (c *Client) Release(ctx context.Context, topicOrPlayer string) error {
	return c.Do(ctx, http.MethodPost, "/api/v1/entities/"+url.PathEscape(topicOrPlayer)+"/release", nil)
}

// Backup begins to download a backup of the cluster. It has no time limit but ctx. The caller must close the result.
func (c *Client) Backup(ctx context.Context) (io.ReadCloser, error) {
	return c.sendAndOpenBody(ctx, request{method: http.MethodGet, path: "/api/v1/backup"})
}

// WatchEvents is like Events, and then streams new events. It returns nil when ctx is done or the callback each returns false. If the
// callback returns an error, WatchEvents returns that error.
func (c *Client) WatchEvents(ctx context.Context, after uint64, each func(Event) (more bool, err error)) error {
	return watchStream(ctx, c, fmt.Sprintf("/api/v1/events/stream?after=%d", after), each)
}

// WatchStats calls each with the statistics once a second. It returns as WatchEvents does.
func (c *Client) WatchStats(ctx context.Context, each func(Stats) (more bool, err error)) error {
	return watchStream(ctx, c, "/api/v1/stats/stream", each)
}

// Do sends any request, and decodes the JSON response into into. If into is a *string, it gets the raw text. If it is nil, the response is
// discarded.
func (c *Client) Do(ctx context.Context, method, path string, into any) error {
	return c.sendAndDecode(ctx, request{method: method, path: path}, into)
}

type request struct {
	method, path string
	key          string // for the header Idempotency-Key
	body         []byte
}

func (c *Client) sendAndDecode(ctx context.Context, r request, into any) error {
	ctx, cancel := context.WithTimeout(ctx, clientTimeout)
	defer cancel()

	body, err := c.sendAndOpenBody(ctx, r)
	if err != nil {
		return err
	}
	defer body.Close()

	b, err := io.ReadAll(io.LimitReader(body, maxResponseBytes))
	if text, isText := into.(*string); isText {
		*text = string(b)
	} else if err == nil && into != nil {
		err = json.Unmarshal(b, into)
	}
	return c.wrapUnreachable(err)
}

func (c *Client) postJSON(ctx context.Context, path string, value, into any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return c.sendAndDecode(ctx, request{method: http.MethodPost, path: path, body: body}, into)
}

func getJSON[T any](ctx context.Context, c *Client, path string) (v T, err error) {
	err = c.Do(ctx, http.MethodGet, path, &v)
	return v, err
}

func watchStream[T any](ctx context.Context, c *Client, path string, each func(T) (bool, error)) (err error) {
	defer func() {
		if ctx.Err() != nil {
			err = nil
		}
	}()

	body, err := c.sendAndOpenBody(ctx, request{method: http.MethodGet, path: path})
	if err != nil {
		return err
	}
	defer body.Close()

	lines := bufio.NewScanner(body)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
		if !ok {
			continue
		}
		var v T
		if err := json.Unmarshal(data, &v); err != nil {
			return c.wrapUnreachable(err)
		}
		if more, err := each(v); err != nil || !more {
			return err
		}
	}
	return c.wrapUnreachable(cmp.Or(lines.Err(), errors.New("the stream ended: the node has stopped, or the token was revoked")))
}

// sendAndOpenBody sends a request. Without an error, the caller must close the body.
func (c *Client) sendAndOpenBody(ctx context.Context, r request) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, c.URL+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, c.wrapUnreachable(err)
	}
	if r.body != nil {
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set(keyHeader, r.key)
	}
	if c.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.Token)
	}

	res, err := cmp.Or(c.HTTP, http.DefaultClient).Do(req)
	if err != nil {
		return nil, c.wrapUnreachable(cmp.Or(errors.Unwrap(err), err)) // the outer error only repeats the URL
	}
	if res.StatusCode < http.StatusBadRequest {
		return res.Body, nil
	}
	defer res.Body.Close()

	b, _ := io.ReadAll(io.LimitReader(res.Body, 64<<10)) // the status alone says enough
	return nil, &StatusError{res.StatusCode, b}
}

func (c *Client) wrapUnreachable(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w %s: %w", ErrUnreachable, c.URL, err)
}
