package ops

import (
	"context"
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
		for _, request := range []string{"", "null", "100 ann", `"ann"`, "[]", "{", "{}{}", `{"Unknown":1}`} {
			_, err := answerTo(t, &queryMessage{Ref: 7, Name: name, Request: []byte(request)})
			if !errors.Is(err, admin.ErrInvalid) {
				t.Errorf("%s %s: %v", name, request, err)
			}
		}
	}
}

func TestAWrongValueDoesNotReachTheHandler(t *testing.T) {
	for _, c := range []struct{ name, request, want string }{
		{name: playersQuery.name, request: `{"Limit":0}`, want: `limit 0`},
		{name: playersQuery.name, request: `{"Limit":9223372036854775807}`, want: `want 1 to`},
		{name: playersQuery.name, request: `{"Limit":"1"}`, want: `Limit`},
		{name: playersQuery.name, request: `{"Limit":1,"Cursor":"a b"}`, want: `cursor "a b"`},
		{name: deadLettersQuery.name, request: `{"Limit":-1}`, want: `limit -1`},
		{name: kickQuery.name, request: `{}`, want: `key "player/"`},
		{name: eraseQuery.name, request: `{"Player":"a b"}`, want: `key "player/a b"`},
		{name: closeRoomQuery.name, request: `{"Topic":"no colon"}`, want: `topic "no colon"`},
		{name: roomStateQuery.name, request: `{}`, want: `query room-state`},
		{name: dropLetterQuery.name, request: `{"Number":1}`, want: `key ""`},
		{name: backupHoldQuery.name, request: `{"ID":"x"}`, want: `Ownership`},
		{name: deliverQuery.name, request: `{"Key":"k","Event":"e"}`, want: `topic ""`},
	} {
		_, err := answerTo(t, &queryMessage{Ref: 7, Name: c.name, Request: []byte(c.request)})
		if !errors.Is(err, admin.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s: got %v, want %s", c.name, c.request, err, c.want)
		}
	}
}

func TestAQueryOfAnotherVersionGetsAnError(t *testing.T) {
	for _, message := range []any{
		&queryMessage{Ref: 7, Name: "unknown", Request: []byte("{}")},
		&map[string]any{"ref": 7, "what": "drain", "arg": ""},
		&map[string]any{"ref": 7, "name": "drain", "request": []int{1}},
	} {
		_, err := answerTo(t, message)
		if !errors.Is(err, admin.ErrInvalid) {
			t.Errorf("%+v: %v", message, err)
		}
	}
}

func TestARequestAndItsResponseSurviveTheWay(t *testing.T) {
	echo := newQuery("echo", func(_ *Service, _ context.Context, r roomStateRequest) (roomStateRequest, error) { return r, nil })
	defer delete(queryHandlers, echo.name)

	sent := roomStateRequest{Room: roomRequest{Topic: "chat:a"}, RowKey: []byte("with a space, and \xff")}
	request, _ := json.Marshal(sent)
	response, err := answerTo(t, &queryMessage{Ref: 7, Name: echo.name, Request: request})
	if err != nil {
		t.Fatal(err)
	}

	var got roomStateRequest
	if err := json.Unmarshal(response, &got); err != nil || !reflect.DeepEqual(got, sent) {
		t.Errorf("got %+v, %v", got, err)
	}
}
