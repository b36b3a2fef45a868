//go:build integration

package guide

import (
	"net/http"
	"strings"
	"testing"

	"gamed"
	"gamed/game"
	"gamed/internal/admin"
	"gamed/internal/testkit"
)

func TestPurchase(t *testing.T) {
	node, err := gamed.New(gamed.Options{Games: []game.Game{shop}},
		"--listen=127.0.0.1:0", "--mesh=127.0.0.1:0", "--gossip=127.0.0.1:0", "--admin=127.0.0.1:0", "--log-level=error")
	testkit.Must(t, err)
	done := make(chan error)
	go func() { done <- node.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	testkit.Must(t, node.WaitReady(t.Context()))
	url := "http://" + node.Addrs().Admin
	for _, order := range [][2]string{{"1", "sword"}, {"1", "sword"}, {"2", ""}} {
		testkit.Await(t, "status 200", func() bool { return paid(t.Context(), url, "", order[0], "ann", order[1]) == http.StatusOK })
	}
	state, err := admin.GetPlayerState.Call(t.Context(), &admin.Client{URL: url}, admin.PlayerStateQuery{Player: "ann", Topic: "shop:"})
	if err != nil || !strings.Contains(string(state), `["sword"]`) {
		t.Errorf("PlayerState = %s, %v; want exactly one sword", state, err)
	}
}
