// Command gamed-load loads a cluster with players and judges what they saw. `gamed-load --help` lists the scenarios. Exit codes: 0 all is
// well, 1 a promise was broken or a limit was exceeded, 2 wrong usage, 3 no node could be reached, 130 interrupted.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	// The first signal ends the load, so that the results so far can be judged. The second one ends the process.
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	stop := make(chan struct{})
	go func() {
		<-signals
		close(stop)
		for first := time.Now(); time.Since(first) < time.Second; { // timeout(1) and make send one signal twice
			<-signals
		}
		os.Exit(exitInterrupted)
	}()
	os.Exit(run(context.Background(), os.Args[1:], stop, os.Stdout, os.Stderr))
}
