package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// roundTrip checks that a handler gets the request that a client has sent, and the client its response.
func roundTrip[Request, Response any](t *testing.T, op Operation[Request, Response], request Request, response Response) {
	t.Helper()
	handler := op.HandledBy(func(_ context.Context, got Request) (Response, error) {
		if !reflect.DeepEqual(got, request) {
			t.Errorf("%s: request = %+v, want %+v", op.ID, got, request)
		}
		return response, nil
	})
	base := start(t, &fake{}, func(o *Options) { o.Handlers = []Handler{handler} })

	got, err := op.Call(t.Context(), &Client{URL: base, HTTP: client}, request)
	if err != nil || !reflect.DeepEqual(got, response) {
		t.Errorf("%s: response = %+v, %v, want %+v", op.ID, got, err, response)
	}
}

func TestOperation_RoundTrip(t *testing.T) {
	const unescaped = "a/b?c&d=%"
	roundTrip(t, GetPlayer, unescaped, Player{Player: "ann"})
	roundTrip(t, GetPlayerState, PlayerStateQuery{Player: unescaped, Topic: unescaped}, json.RawMessage(`{"a":1}`))
	roundTrip(t, ListRooms, ListQuery{Filter: unescaped, Limit: 7}, RoomsPage{Rooms: []RoomRow{}})
	roundTrip(t, Deliver, DeliverRequest{Key: unescaped, Body: Message{Topic: "shop:", Event: "pay"}}, Outcome{Status: "invalid"})
}

func TestSpecs_AreComplete(t *testing.T) {
	isTaken := map[string]bool{"": true}
	for _, spec := range Specs() {
		if isTaken[spec.ID] || spec.Summary == "" {
			t.Errorf("%s: want a unique ID and a summary", spec.Route)
		}
		isTaken[spec.ID] = true

		hasTarget := slices.ContainsFunc(spec.Params(), func(p Param) bool { return p.In == "path" && p.Name == "id" && p.Doc != "" })
		if hasTarget != strings.Contains(spec.Route, "{") {
			t.Errorf("%s: the request and Target do not match the path", spec.Route)
		}
		if isPublic(&http.Request{Method: spec.Method(), URL: &url.URL{Path: spec.Path()}}) != (len(spec.Roles) == 0) {
			t.Errorf("%s: want roles exactly if it is not public", spec.Route)
		}
		if spec.Method() != http.MethodGet && slices.Contains(spec.Roles, Viewer) {
			t.Errorf("%s: a viewer must not change anything", spec.Route)
		}
	}
}
