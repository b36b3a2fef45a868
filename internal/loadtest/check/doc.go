// Package check verifies what the players of a scenario observed. A checker reads only a record of what each player sent
// and received, and reports every violated guarantee as a [Violation].
//
// The checkers are [JudgeShow], [JudgeBank], [JudgeChat] and [JudgeRoam]. They are pure functions, so tests can give
// them synthetic records and check that they find each kind of violation.
package check
