// Package check judges what the players of a scenario saw. A judge reads a record of what each player sent and received, and nothing else.
// It lists every broken promise as a [Violation].
//
// The judges are [JudgeShow], [JudgeBank], [JudgeChat] and [JudgeRoam]. They are pure functions. So tests can give them
// forged records and check that they find each kind of violation.
package check
