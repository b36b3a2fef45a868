// Package loadtest tests real clusters under load: it starts nodes as processes, lets hundreds of bots play, breaks things on purpose,
// and checks what the players saw.
//
//	binary, err := loadtest.Build(ctx, dir)
//	nodes, err := loadtest.StartNodes(ctx, loadtest.NodesOptions{Binary: binary, Count: 3})
//	defer nodes.Close()
//	report, err := loadtest.Bank(ctx, loadtest.BankOptions{Nodes: nodes, Players: 200, Kills: 1})
//	if err == nil && !report.OK {
//		report.WriteText(os.Stderr) // names each broken promise
//	}
//
// # Scenarios
//
//   - [Show]: a quiz show with many players on all nodes. One node may be killed in the middle of a question.
//   - [Bank]: players deposit money while connections break and nodes die.
//   - [Chat]: players say numbered words in rooms while something happens to the nodes.
//   - [Roam]: players deposit and talk over connections that last a second. Each new connection goes to another node.
//   - [Crowd]: players make moves that you write. Package scenario has examples.
//
// A scenario records what every bot sent and received. Afterwards a judge reads this record, and nothing else, and lists every broken
// promise as a [Violation]. The judges are [JudgeShow], [JudgeBank], [JudgeChat] and [JudgeRoam]. They are pure functions. So tests can
// give them forged records and check that they find each kind of violation.
//
// # Processes
//
// [Nodes] runs gamed as separate processes, on free loopback ports or in a network of its own (package netlab). It kills each by its pid,
// in Close at the latest. On Linux the nodes also die when the test process dies. [Nodes.Look] asks each node how it sees the cluster.
// [Meshed], [Single] and [Full] check the answers.
//
// Scenarios can also play against nodes that are running already. [Faults] reach those of [Compose] and of a [Demo].
//
// # Limits
//
// Each bot needs a socket, and a process may open only so many. [Lead] and [Follow] spread a scenario over processes. Every wait has a
// deadline. A scenario that gets stuck ends at that deadline and reports it as a violation.
package loadtest
