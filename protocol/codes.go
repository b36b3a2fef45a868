package protocol

// Code is the outcome of a call (the status of REPLY), or the reason why a connection is closed (GOAWAY).
type Code string

// CodeOK is the status of a call that succeeded.
const CodeOK Code = "ok"

// Codes of class retry: the client may retry later, with the same call or on a new connection.
const (
	CodeBusy         Code = "busy"
	CodeUnavailable  Code = "unavailable"
	CodeMoved        Code = "moved"
	CodeDegraded     Code = "degraded"
	CodeRateLimited  Code = "rate_limited"
	CodeDraining     Code = "draining"
	CodeShutdown     Code = "shutdown"
	CodeSlowConsumer Code = "slow_consumer"
	CodeHelloTimeout Code = "hello_timeout"
	CodeIdle         Code = "idle"
	CodeInternal     Code = "internal"
)

// Codes of class fix: the client must change something before it retries.
const (
	CodeNotFound    Code = "not_found"
	CodeForbidden   Code = "forbidden"
	CodeInvalid     Code = "invalid"
	CodeTooLate     Code = "too_late"
	CodeOut         Code = "out"
	CodeStaleRef    Code = "stale_ref"
	CodeConflict    Code = "conflict"
	CodeSessionLost Code = "session_lost"
	CodeAborted     Code = "aborted"
)

// Codes of class end: the client must not reconnect.
const (
	CodeBadFrame      Code = "bad_frame"
	CodeFrameTooLarge Code = "frame_too_large"
	CodeBadVersion    Code = "bad_version"
	CodeBadName       Code = "bad_name"
	CodeBadToken      Code = "bad_token"
	CodeExpiredToken  Code = "expired_token"
	CodeHelloRequired Code = "hello_required"
	CodeReplaced      Code = "replaced"
	CodeKicked        Code = "kicked"
	CodeBanned        Code = "banned"
)

// Class says what a client should do after a code.
type Class uint8

// The classes.
const (
	ClassOK    Class = iota // nothing: the call succeeded
	ClassRetry              // retry the same call later: nothing was changed, or the change may not be persisted yet
	ClassFix                // change the request before trying again
	ClassEnd                // do not reconnect
)

var classNames = [...]string{"ok", "retry", "fix", "end"}

// String returns "ok", "retry", "fix" or "end", and "unknown" for any other value.
func (c Class) String() string {
	if int(c) < len(classNames) {
		return classNames[c]
	}
	return "unknown"
}

// codeTable is the only list of codes. docs/reference/codes.md is generated from it.
var codeTable = [...]struct {
	code   Code
	class  Class
	advice string
}{
	{CodeBusy, ClassRetry, "a queue on the way is full, or 64 calls are pending: retry with the same ref a little later"},
	{CodeUnavailable, ClassRetry, "the owner or the store cannot be reached now: retry with the same ref after retry_ms"},
	{CodeMoved, ClassRetry, "only in GOAWAY, when the connection needs a resume: reconnect after retry_ms, and resume"},
	{CodeDegraded, ClassRetry, "gamed never sends this code: if a game does, retry with the same ref after retry_ms"},
	{CodeRateLimited, ClassRetry, "too many frames: slow down, retry with the same ref after retry_ms"},
	{CodeDraining, ClassRetry, "this node is draining: connect to one of addrs and resume"},
	{CodeShutdown, ClassRetry, "this node is shutting down: connect to one of addrs, or here after retry_ms, and resume"},
	{CodeSlowConsumer, ClassRetry, "the client reads too slowly: reconnect, resume, read faster"},
	{CodeHelloTimeout, ClassRetry, "timed out waiting for HELLO: reconnect and send it immediately"},
	{CodeIdle, ClassRetry, "the connection was idle for too long: reconnect, resume, reply to PING"},
	{CodeInternal, ClassRetry, "the handler failed and nothing was changed: you may retry with the same ref; if it persists, report it"},

	{CodeNotFound, ClassFix, "no such topic, game or event: correct it"},
	{CodeForbidden, ClassFix, "not allowed for this player now: join first, or use a token with the role"},
	{CodeInvalid, ClassFix, "the payload is invalid: correct it and use a new ref"},
	{CodeTooLate, ClassFix, "the deadline has passed: continue with the next step"},
	{CodeOut, ClassFix, "the player is eliminated or only watches: stop answering"},
	{CodeStaleRef, ClassFix, "the ref is older than the cached replies: use a higher ref for new calls"},
	{CodeConflict, ClassFix, "conflicts with existing state, for example another call that had this ref: check the current state first"},
	{CodeSessionLost, ClassFix, "the session that the call was sent in is gone, and the call's outcome is unknown: " +
		"check the current state, then use a new ref"},
	{CodeAborted, ClassFix, "the game began the call and did not finish it; what it did so far stays: check the current state, " +
		"then use a new ref"},

	{CodeBadFrame, ClassEnd, "the client violated the protocol: fix the client"},
	{CodeFrameTooLarge, ClassEnd, "a frame is over the limit: fix the client"},
	{CodeBadVersion, ClassEnd, "the server does not support this version: use another client"},
	{CodeBadName, ClassEnd, "the name is missing or malformed: choose another"},
	{CodeBadToken, ClassEnd, "the token is not accepted: get another"},
	{CodeExpiredToken, ClassEnd, "the token has expired: get a new one"},
	{CodeHelloRequired, ClassEnd, "the first frame was not HELLO: fix the client"},
	{CodeReplaced, ClassEnd, "the player is connected elsewhere: do not reconnect automatically"},
	{CodeKicked, ClassEnd, "an operator ended the session: do not reconnect automatically"},
	{CodeBanned, ClassEnd, "the player is banned: show the reason, and do not reconnect automatically"},
}

var codeIndex = func() map[Code]int {
	m := make(map[Code]int, len(codeTable))
	for i := range codeTable {
		m[codeTable[i].code] = i
	}
	return m
}()

// Class returns the code's class. A code of a later version counts as ClassFix: the client knows only that this request did not succeed.
func (c Code) Class() Class {
	if c == CodeOK {
		return ClassOK
	}
	if i, known := codeIndex[c]; known {
		return codeTable[i].class
	}
	return ClassFix
}

// Advice returns a one-line hint on what to do. It is "" for CodeOK and for codes of a later version.
func (c Code) Advice() string {
	if i, known := codeIndex[c]; known {
		return codeTable[i].advice
	}
	return ""
}

// Codes returns all codes except CodeOK, in the order of the documentation. The caller may change the slice.
func Codes() []Code {
	out := make([]Code, len(codeTable))
	for i := range codeTable {
		out[i] = codeTable[i].code
	}
	return out
}
