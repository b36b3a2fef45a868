// Package hostile tests that a slow or hostile client harms only itself. It contains only tests. Each starts a gamed on free loopback
// ports and attacks it over raw sockets. Honest players play at the same time and must notice nothing. At the end the test kills the
// server by its pid.
//
//   - Slow clients: TestSlowClient_DoesNotAffectOthers, TestSlowClient_TimesOut
//   - Pushes that the server may drop for slow clients: TestSlowClient_GetsLatestValues
//   - A slow client in a flooded room and in a show: TestChatFlood_BesideShow
//   - Memory and delay that one hostile client can cause: TestBadClient
//   - What one client can create: TestClient_CreationIsLimited
//   - Small nodes in control groups: TestHostilePlayers_CrashNoNode, TestIdlePlayers_EvictedForFailover, TestStoredPlayers_NeedNoMemory
//   - Clients who come and leave: TestGuestsWhoLeave_FillNoNode, TestPlayersWhoLeave_PayForTheirRooms
//   - Strangers and guests: TestSlowClient_SurvivesUnsolicitedPushes, TestGuestData_ExpiresWithLastToken
//   - A long absence from busy rooms: TestResume_ReplaysBusyRooms
//   - Half-open connections: TestHalfOpenClient
//   - Silent clients, and clients that send a byte per second: TestSlowloris_TimesOut, TestSilentCrowd
//   - Garbage, truncated and oversize frames in all dialects: TestGarbage
//   - Msgpack bombs in frames and in calls of every game: TestBombs, TestNastyPayloads
//   - The same between nodes: TestMeshGarbage, TestMeshIntruder
//   - Handlers that panic or block: TestPanic_FailsOneMessage, TestPanicLoop, TestBlockedHandler
//   - Floods of frames and of connections: TestFlood, TestConnectionFlood, TestFileLimit, TestStorm
//
// # Checking latency
//
// An attack must not change the other players' 99th percentile (p99). The tests measure it in pairs of short windows, one without and one
// with the attack. The median of the p99 with the attack may be at most twice the median without it, plus 10 ms (the constant "moved"). If
// a comparison fails, the test repeats it, up to three times in total: other work on the machine ends, a real effect of the attack stays.
// What the honest players receive is checked in every window.
//
// TestStorm and TestBadClient produce much load themselves. So the server's process has priority there, and the kernel measures the times
// of the replies (see probe). TestBadClient allows 10% more latency than without the attack, plus the noise that it measures.
//
// # Running
//
//   - GAMED_BINARY is the path of a binary to test. Without it the tests build one from the tree, once per run.
//   - GAMED_TIER=full runs all tests, with full crowds and three times the limits for latency above. The other tiers check
//     what the players receive, and only log the latencies.
//   - GAMED_SEED repeats the random choices of a run. A failed test prints its seed.
package hostile
