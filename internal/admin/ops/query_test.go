package ops

import (
	"errors"
	"strings"
	"testing"

	"gamed/internal/admin"
	"gamed/internal/envelope"
)

// answerTo returns the response to a query. It has no Service, so it panics if the query reaches a handler that needs one.
func answerTo(t *testing.T, message any) (response []byte, err error) {
	t.Helper()
	q := decodeQuery(envelope.Marshal(message))
	if q == nil {
		t.Fatalf("decodeQuery(%+v) = nil, want a query", message)
	}

	answer := new(peers).runHandler(t.Context(), q)
	if answer.Ref != 7 {
		t.Errorf("response to %+v: Ref = %d, want 7", message, answer.Ref)
	}
	return answer.unpack()
}

func TestQuery_RejectsMalformedRequest(t *testing.T) {
	for name := range queryHandlers {
		_, err := answerTo(t, &queryMessage{Ref: 7, Name: name, Request: []byte("{?")})
		if !errors.Is(err, admin.ErrInvalid) {
			t.Errorf("%s: error = %v, want ErrInvalid", name, err)
		}
	}
}

func TestQuery_InvalidValueSkipsHandler(t *testing.T) {
	for _, c := range []struct {
		name    string
		request any
		want    string
	}{
		{name: playersQuery.name, request: listRequest{}, want: `limit 0`},
		{name: playersQuery.name, request: listRequest{Limit: 2_000_000_000}, want: `want 1 to`},
		{name: playersQuery.name, request: listRequest{Limit: 1, Cursor: "a b"}, want: `cursor "a b"`},
		{name: deadLettersQuery.name, request: deadLettersRequest{Limit: -1}, want: `limit -1`},
		{name: kickQuery.name, request: playerRequest{}, want: `key "player/"`},
		{name: kickQuery.name, request: playerRequest{Player: "a b"}, want: `key "player/a b"`},
		{name: closeRoomQuery.name, request: roomRequest{Topic: "no colon"}, want: `topic "no colon"`},
		{name: roomStateQuery.name, request: roomStateRequest{}, want: `query room-state`},
		{name: dropLetterQuery.name, request: letterRequest{Number: 1}, want: `key ""`},
		{name: backupHoldQuery.name, request: backupRequest{ID: "x"}, want: `Ownership`},
		{name: deliverQuery.name, request: backendRequest{Key: "k", Event: "e"}, want: `topic ""`},
	} {
		_, err := answerTo(t, &queryMessage{Ref: 7, Name: c.name, Request: envelope.Marshal(c.request)})
		if !errors.Is(err, admin.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %+v: got %v, want %s", c.name, c.request, err, c.want)
		}
	}
}

func TestQuery_RejectsOtherVersion(t *testing.T) {
	for _, message := range []any{
		&queryMessage{Ref: 7, Name: "unknown"},
		&map[string]any{"ref": 7, "what": "drain", "arg": []int{1}},
	} {
		_, err := answerTo(t, message)
		if !errors.Is(err, admin.ErrInvalid) {
			t.Errorf("%+v: error = %v, want ErrInvalid", message, err)
		}
	}
}

func TestQuery_KeepsBinaryRowKey(t *testing.T) {
	want := roomStateRequest{Room: roomRequest{Topic: "chat:a"}, RowKey: "b \xff"}
	got, err := decodeRequest[roomStateRequest](envelope.Marshal(&want))
	if got != want || err != nil {
		t.Errorf("decodeRequest = %+v, %v, want %+v", got, err, want)
	}
}
