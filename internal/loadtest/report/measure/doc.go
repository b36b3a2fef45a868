// Package measure decides when the calls of a load test are due, and collects how long each call took.
//
//	stages, err := measure.ParseStages("30s:0-5000, 2m:5000") // calls per second of all players together
//	meter := measure.NewMeter(nil)
//	defer meter.Start()()
//	p := meter.NewPlayer(stages.Schedule(begin, players, random))
//	for due, ok := p.Next(ctx, stop); ok; due, ok = p.Next(ctx, stop) {
//		err := call()
//		p.Done(due, "ok", "gamed-1")
//	}
//	fmt.Println(meter.Timeline().Sum().Took.Histogram().Latency())
//
// # Why a call has a due time
//
// A generator that sends the next call when the last one is answered slows down together with the server. A server that stands still for
// a second then spoils one call, although a thousand real players would have waited. So each player here has a schedule that does not
// depend on the answers. When a call cannot begin in time because the player still waits for the previous answer, the time from the due
// moment counts as latency.
//
// # Merging
//
// A [Timeline] consists of seconds, and each [Second] has its own counts. Several processes send their seconds to one, which adds them.
// Every other figure is computed from the sum, so percentiles of several processes are exact and never averaged.
package measure
