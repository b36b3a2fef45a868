// Package sim runs whole clusters in one process, on a simulated network and a simulated clock. All of it is in tests.
//
// A simulated node runs the same code as a real one: package consensus for the table, and package core with its workers, copies,
// gateway, players, rooms and games. Only links, processes, stores and clients are models. A run builds a cluster, lets clients play,
// injects faults, and repairs them. Then it checks the invariants, using only what the clients sent and received.
//
//	GAMED_SEED=4711 go test ./test/sim -run 'TestSim$' -v -follow player/p3   one seed, with its trace and the messages of one key
//	GAMED_MINUTES=30 go test ./test/sim -timeout 0                            many seeds
//
// One seed gives one history, on the same commit and Go version. It fixes the faults, the delays, what clients do, and through package
// sched the order of goroutines, selects and maps. A failure prints the command that replays it.
//
// docs/how-it-works/simulator.md describes the scenarios and the invariants.
package sim
