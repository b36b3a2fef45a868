package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"gamed"
	"gamed/client"
	"gamed/game"
	"gamed/games/chat"
	"gamed/protocol"
)

// startNode starts a node with the chat, in place of gamed serve.
func startNode() (addrs []string, stop func()) {
	node, err := gamed.New(gamed.Options{Games: []game.Game{chat.Game()}},
		"--listen=127.0.0.1:0", "--mesh=127.0.0.1:0", "--gossip=127.0.0.1:0", "--admin=127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- node.Run(ctx) }()
	if err := node.WaitReady(ctx); err != nil {
		log.Fatal(err)
	}
	return []string{node.Addrs().Players}, func() { cancel(); <-done }
}

// Ann joins a chat room, says something, and gets it as a push like every member.
func Example() { //nolint:testableexamples // it starts a node, so an integration test checks its output
	addrs, stop := startNode()
	defer stop()

	ctx := context.Background()
	said := make(chan client.Push, 1)
	ann, err := client.Dial(ctx, addrs, client.Options{Name: "ann", OnPush: func(p client.Push) {
		if p.Event == "said" {
			said <- p
		}
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer ann.Close()

	if _, err := ann.Join(ctx, "chat:lobby"); err != nil {
		log.Fatal(err)
	}
	if _, err := ann.Call(ctx, "chat:lobby", "say", map[string]string{"text": "hello"}); err != nil {
		log.Fatal(err)
	}

	var line struct{ From, Text string }
	if err := (<-said).Payload.Decode(&line); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s: %s\n", line.From, line.Text)
}

// A rejected call has an error code, which a program can act on.
func ExampleError() { //nolint:testableexamples // it starts a node, so an integration test checks its output
	addrs, stop := startNode()
	defer stop()

	ctx := context.Background()
	ann, err := client.Dial(ctx, addrs, client.Options{Name: "ann"})
	if err != nil {
		log.Fatal(err)
	}
	defer ann.Close()

	_, err = ann.Call(ctx, "chess:1", "move", nil)
	if refusal, ok := errors.AsType[*client.Error](err); ok && refusal.Code == protocol.CodeNotFound {
		fmt.Println("this server has no chess")
	}
}
