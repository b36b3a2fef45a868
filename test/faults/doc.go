// Package faults tests what happens to players when machines and networks fail. It contains only tests. Each starts a cluster of at most
// six nodes, lets players deposit, trade and talk, breaks one thing, and then checks what the players saw. Each node runs in a network
// namespace of its own (see netlab).
//
//   - Crashes: TestKill, TestTwoCopiesSurviveTwoKills, TestOwnerAndCopyDieTogether, TestKillAtEachStepOfAMove
//   - Restarts: TestOneNodeRestarts, TestPowerCut, TestOnlyAMajorityComesBack, TestANodeThatIsBehind, TestRecover
//   - Planned stops: TestDrain, TestRollingRestart, TestMovesStallNobody, TestACrashDuringAnOrderlyRestart
//   - Bad disks: TestDamagedFiles, TestFlippedBitsLoseNoBalance, TestOldEntitiesOnOneDiskUndoNothing, TestStoreOutage
//   - Ailing nodes: TestASlowDiskStopsNoDeposit, TestLostLargePacketsStopNoDeposit, TestANodeWithoutItsDatabaseStopsNoDeposit,
//     TestSlowNode_LatencyRecovers
//   - Paused processes: TestPause, TestASilentMachine, TestAZoneFallsSilent
//   - Broken networks: TestSplit, TestCutOff, TestCuts, TestFlap
//   - Strangers: TestADiskOfAnotherCluster, TestADiskFromBeforeARestore, TestADatabaseHasOneCluster
//   - Double names: TestTwoNodesOfOneName, TestARestartElsewhere, TestDoubleLogin
//   - A game with stakes through kills, a power cut, an upgrade and a rollback: TestCards
//   - Everything at random: TestSoak
//
// # Running
//
//	make test-ci ONLY=test/faults         # short forms of the most important cases
//	make test-full ONLY=test/faults       # all cases in full, with the times of docs/reference/performance.md; needs an idle machine
//	make soak MINUTES=30                  # TestSoak for so long
//
// Most tests need Linux, root, iproute2 and nftables. Those of disks also need loop devices, e2fsprogs and strace.
//
//   - GAMED_BINARY is the path of a binary to test. Without it the tests build one from the tree.
//   - GAMED_SEED repeats the random choices of a run. A failed test prints its seed.
//   - -artifacts keeps the nodes' logs, and the history of every player whose account is wrong.
package faults
