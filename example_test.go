package gamed_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"

	"gamed"
	"gamed/client"
	"gamed/game"
)

type button struct{ Presses int }

func (b *button) press(*game.RoomContext, game.None) (button, error) {
	b.Presses++
	return *b, nil
}

var buttons = game.Game{Name: "button", Room: game.RoomOf(game.On("press", (*button).press, game.Anyone))}

var freePorts = []string{"--listen=127.0.0.1:0", "--mesh=127.0.0.1:0", "--gossip=127.0.0.1:0", "--admin=127.0.0.1:0"}

// A node inside a program, and a client that plays on it.
func ExampleNew() { //nolint:testableexamples // it starts a node, so an integration test checks its output
	node, err := gamed.New(gamed.Options{Games: []game.Game{buttons}}, freePorts...)
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- node.Run(ctx) }()
	if err := node.WaitReady(ctx); err != nil {
		log.Fatal(err)
	}

	ann, err := client.Dial(ctx, []string{node.Addrs().Players}, client.Options{Name: "ann"})
	if err != nil {
		log.Fatal(err)
	}
	var b button
	answer, err := ann.Call(ctx, "button:red", "press", nil)
	if err := errors.Join(err, answer.Decode(&b)); err != nil {
		log.Fatal(err)
	}
	ann.Close()
	stop()
	fmt.Println(b.Presses, <-done)
}

// A server with a name, a command, a route and a token check of its own.
func ExampleMainWith() { //nolint:testableexamples // it ends the process; TestMainWith runs it in another one
	gamed.MainWith(gamed.Options{
		Name:  "arcade",
		Games: []game.Game{buttons},
		Commands: []gamed.Command{{Name: "greet", Help: "Say hello", Run: func(_ context.Context, args []string) error {
			fmt.Println("hello", args)
			return nil
		}}},
		Routes: map[string]http.Handler{"GET /terms": http.RedirectHandler("https://example.com/terms", http.StatusFound)},
		CheckToken: func(_ context.Context, token string) (gamed.Identity, error) {
			if token != "secret-of-ann" { // a real check would ask the studio's login service
				return gamed.Identity{}, errors.New("unknown token")
			}
			return gamed.Identity{Player: "ann"}, nil
		},
	})
}
