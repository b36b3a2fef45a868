package auth

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/wait"
	"gamed/protocol"
)

// Timing of the requests for a login service's keys. One delay plus one fetch must fit into the HELLO timeout of 5 s.
const (
	fetchInterval    = time.Minute     // so that a key which the service has withdrawn stops working
	fetchRetryDelay  = 5 * time.Second // after a failure
	minFetchInterval = time.Second     // a rate limit, because anybody can send tokens with unknown keys
	fetchTimeout     = 3 * time.Second
)

// loginServiceKeyCache caches the keys of a login service.
type loginServiceKeyCache struct {
	lastFetch     atomic.Pointer[fetchResult] // nil before the first fetch has ended
	fetchRequests chan struct{}               // asks for a fetch

	mu      sync.Mutex // guards waiting
	waiting []func()
}

// fetchResult is the outcome of a fetch. After an error it holds the previous keys.
type fetchResult struct {
	keys []*Key
	err  error
}

func (s *loginServiceKeyCache) currentKeys() []*Key {
	if last := s.lastFetch.Load(); last != nil {
		return last.keys
	}
	return nil
}

func (s *loginServiceKeyCache) lastFetchSucceeded() bool {
	last := s.lastFetch.Load()
	return last != nil && last.err == nil
}

// UnknownKeyError is the error for a token that no known key has signed. The login service may have rotated its keys.
type UnknownKeyError struct {
	service *loginServiceKeyCache
	code    protocol.Code // for the client
}

func (e *UnknownKeyError) Error() string {
	if e.code == protocol.CodeUnavailable {
		return "the keys of the login service cannot be fetched now"
	}
	return errBadToken.Error()
}

// Await requests a key refresh and returns immediately. It calls onFetched when a fetch that started after this call has finished.
func (e *UnknownKeyError) Await(onFetched func()) {
	s := e.service
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, onFetched)
	wait.TrySignal(s.fetchRequests) // if the channel is full, a fetch has been requested already
}

// PollServiceKeys fetches the keys of the login service until ctx is done: at once, every minute, and for tokens with an unknown key. It
// calls report with the result of each fetch. After an error the old keys stay in use.
func (r *Keyring) PollServiceKeys(ctx context.Context, report func(error)) {
	s := &r.service
	client := &http.Client{Timeout: fetchTimeout, CheckRedirect: checkRedirect}
	defer client.CloseIdleConnections()

	for {
		s.mu.Lock()
		waiting := s.waiting
		s.waiting = nil
		s.mu.Unlock()

		next := fetchInterval
		keys, err := fetchKeys(ctx, client, r.trust.KeysURL)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			keys = s.currentKeys()
			next = fetchRetryDelay
		}

		s.lastFetch.Store(&fetchResult{keys: keys, err: err})
		report(err)
		for _, onFetched := range waiting {
			onFetched()
		}

		wait.Sleep(ctx, minFetchInterval)
		select {
		case <-ctx.Done():
			return
		case <-s.fetchRequests:
		case <-time.After(next - minFetchInterval):
		}
	}
}

// ServiceError returns why the last fetch of the login service's keys failed, or nil.
func (r *Keyring) ServiceError() error {
	if last := r.service.lastFetch.Load(); last != nil {
		return last.err
	}
	return nil
}

// checkRedirect follows a few redirects, but none from https to http.
func checkRedirect(next *http.Request, before []*http.Request) error {
	if len(before) > 3 || before[0].URL.Scheme == "https" && next.URL.Scheme != "https" {
		return errors.New("too many redirects, or one to http from https: set --auth-jwks-url to the final URL")
	}
	return nil
}

// fetchKeys fetches a JSON Web Key Set. It skips keys that include a secret, because the set is public.
func fetchKeys(ctx context.Context, client *http.Client, url string) ([]*Key, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}

	answer, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()

	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the login service returned status %d", answer.StatusCode)
	}

	text, err := io.ReadAll(io.LimitReader(answer.Body, maxFileBytes+1))
	if err != nil {
		return nil, err
	}

	keys, err := ParseKeys(text)
	return slices.DeleteFunc(keys, (*Key).CanSign), err
}
