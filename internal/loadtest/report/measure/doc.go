// Package measure schedules the calls of a load test, and records their latencies.
//
//	stages, err := measure.ParseStages("30s:0-5000, 2m:5000") // calls per second of all players together
//	meter := measure.NewMeter(nil)
//	defer meter.Start()()
//	p := meter.NewPlayer()
//	schedule := stages.Schedule(begin, players, random)
//	for due, ok := p.Next(ctx, stop, schedule); ok; due, ok = p.Next(ctx, stop, schedule) {
//		err := call()
//		p.Done(due, "ok", "gamed-1")
//	}
//	fmt.Println(meter.Timeline().Sum().Took.Histogram().Latency())
//
// # Why a call has a due time
//
// Due times avoid coordinated omission. A closed-loop generator, which sends the next call after the last reply, slows
// down with the server. A one-second stall then affects one call, although a thousand real players would have waited. So
// each player has a schedule that does not depend on the replies. If a call starts late because the player is still
// waiting for the previous reply, its latency is measured from its due time.
//
// # Merging
//
// A [Timeline] consists of seconds, and each [Second] has its own counts. Several processes send their seconds to one, which adds them.
// Every other figure is computed from the sum, so percentiles of several processes are exact and never averaged.
package measure
