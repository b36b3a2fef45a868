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
	"maps"
	"net/http"
	"time"
)

// Client is a client for the admin port of one node. Pass it to an operation, as in KickPlayer.Call(ctx, client, "ann"). It is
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

// Call sends the request, and returns the response. A response with the operation's RejectStatus is not an error.
func (op Operation[Request, Response]) Call(ctx context.Context, c *Client, request Request) (response Response, err error) {
	raw, err := op.encodeRequest(request)
	if err == nil {
		err = op.Send(ctx, c, raw, &response)
	}
	return response, err
}

// Call sends the request, and waits for the response.
func (op Action[Request]) Call(ctx context.Context, c *Client, request Request) error {
	_, err := Operation[Request, Done](op).Call(ctx, c, request)
	return err
}

// Send is like [Operation.Call], for a caller that does not know the operation's types. It decodes the JSON response into into.
func (s *Spec) Send(ctx context.Context, c *Client, request RawRequest, into any) error {
	err := c.sendAndDecode(ctx, s.newHTTPRequest(request), into)
	if rejection, ok := errors.AsType[*StatusError](err); ok && rejection.Status == s.RejectStatus {
		return c.wrapUnreachable(json.Unmarshal(rejection.Body, into))
	}
	return err
}

// Download returns the response body of an operation without parameters. It has no time limit but ctx. The caller must close the result.
func (s *Spec) Download(ctx context.Context, c *Client) (io.ReadCloser, error) {
	return c.sendAndOpenBody(ctx, s.newHTTPRequest(RawRequest{}))
}

// Do sends any request, and decodes the JSON response into into. If into is a *string, it gets the raw text. If it is nil, the response is
// discarded.
func (c *Client) Do(ctx context.Context, method, path string, into any) error {
	return c.sendAndDecode(ctx, httpRequest{method: method, path: path}, into)
}

type httpRequest struct {
	method, path string
	header       http.Header
	body         []byte
}

func (c *Client) sendAndDecode(ctx context.Context, r httpRequest, into any) error {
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

// Watch calls each for every item. It returns nil when ctx is done or each returns false, and otherwise the first error.
func (op Stream[Request, Item]) Watch(ctx context.Context, c *Client, request Request, each func(Item) (more bool, err error)) (err error) {
	defer func() {
		if ctx.Err() != nil {
			err = nil
		}
	}()

	raw, err := op.encodeRequest(request)
	if err != nil {
		return err
	}
	body, err := c.sendAndOpenBody(ctx, op.newHTTPRequest(raw))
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
		var v Item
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
func (c *Client) sendAndOpenBody(ctx context.Context, r httpRequest) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, c.URL+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, c.wrapUnreachable(err)
	}
	maps.Copy(req.Header, r.header)
	if r.body != nil {
		req.Header.Set("Content-Type", "application/json")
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
