package ops

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"gamed/internal/admin"
	"gamed/internal/envelope"
)

// answerTo has no Service, so it panics if a query reaches a handler that needs one.
func answerTo(t *testing.T, message any) (response []byte, err error) {
	t.Helper()
	q := decodeQuery(envelope.Marshal(message))
	if q == nil {
		t.Fatalf("%+v gets no answer", message)
	}

	answer := new(peers).runHandler(t.Context(), q)
	if answer.Ref != 7 {
		t.Errorf("the answer to %+v has the ref %d", message, answer.Ref)
	}
	return answer.unpack()
}

func TestEveryQueryRefusesAMalformedRequest(t *testing.T) {
	for name := range queryHandlers {
		_, err := answerTo(t, &queryMessage{Ref: 7, Name: name, Request: "{?"})
		if !errors.Is(err, admin.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAWrongValueDoesNotReachTheHandler(t *testing.T) {
	for _, c := range []struct{ name, request, want string }{
		{name: playersQuery.name, request: "0 ", want: `limit 0`},
		{name: playersQuery.name, request: "2000000000 ", want: `want 1 to`},
		{name: playersQuery.name, request: "1 a b", want: `cursor "a b"`},
		{name: deadLettersQuery.name, request: "-1", want: `limit -1`},
		{name: kickQuery.name, request: "", want: `key "player/"`},
		{name: eraseQuery.name, request: "player/a b", want: `key "player/a b"`},
		{name: closeRoomQuery.name, request: "no colon", want: `topic "no colon"`},
		{name: roomStateQuery.name, request: "", want: `query room-state`},
		{name: dropLetterQuery.name, request: "@1", want: `key ""`},
		{name: backupHoldQuery.name, request: "x", want: `Ownership`},
		{name: deliverQuery.name, request: `{"Key":"k","Event":"e"}`, want: `topic ""`},
	} {
		_, err := answerTo(t, &queryMessage{Ref: 7, Name: c.name, Request: c.request})
		if !errors.Is(err, admin.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s: got %v, want %s", c.name, c.request, err, c.want)
		}
	}
}

func TestAQueryOfAnotherVersionGetsAnError(t *testing.T) {
	for _, message := range []any{
		&queryMessage{Ref: 7, Name: "unknown"},
		&map[string]any{"ref": 7, "what": "drain", "arg": []int{1}},
	} {
		_, err := answerTo(t, message)
		if !errors.Is(err, admin.ErrInvalid) {
			t.Errorf("%+v: %v", message, err)
		}
	}
}

func checkWireText[Request requestOf[Request]](t *testing.T, request Request, text string) {
	t.Helper()
	decoded, err := decodeRequest[Request](text)
	if request.encode() != text || err != nil || !reflect.DeepEqual(decoded, request) {
		t.Errorf("%+v is sent as %q; %q is read as %+v, %v", request, request.encode(), text, decoded, err)
	}
}

// Nodes of other versions send and expect these texts.
func TestRequestsKeepTheirTextsOnTheWire(t *testing.T) {
	checkWireText(t, none{}, "")
	checkWireText(t, statsRequest{WithHealth: true}, "health")
	checkWireText(t, playersRequest{Limit: 100, Cursor: "ann"}, "100 ann")
	checkWireText(t, deadLettersRequest{Limit: 5}, "5")
	checkWireText(t, playerRequest{Player: "ann"}, "ann")
	checkWireText(t, playerKeyRequest{Key: "player/ann"}, "player/ann")
	checkWireText(t, roomRequest{Topic: "chat:a"}, "chat:a")
	checkWireText(t, roomStateRequest{Room: roomRequest{Topic: "chat:a"}, RowKey: "b \xff"}, "chat/a b \xff")
	checkWireText(t, letterRequest{SenderKey: "player/ann", Number: 36}, "player/ann@10")
	checkWireText(t, backupRequest{ID: "X", Ownership: "7 f3"}, "7 f3 X")

	if body, err := json.Marshal(none{}); string(body) != "null" {
		t.Errorf("the empty response is %s, %v", body, err)
	}
}
