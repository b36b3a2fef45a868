package cmdkit

import (
	"errors"
	"fmt"
	"net/http"

	"gamed/internal/admin"
)

// Exit codes.
const (
	ExitOK          = 0
	ExitProblem     = 1
	ExitUsage       = 2
	ExitUnreachable = 3
)

// ErrInterrupted is the cause of a context that a signal has canceled.
var ErrInterrupted = errors.New("interrupted")

// ExitError is an error with an exit code. If Err is nil, nothing is printed, because the command has already reported the problem.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e *ExitError) Unwrap() error { return e.Err }

// UsageError gives an error the exit code 2.
func UsageError(err error) error { return &ExitError{Code: ExitUsage, Err: err} }

// UnreachableError gives an error the exit code 3.
func UnreachableError(err error) error { return &ExitError{Code: ExitUnreachable, Err: err} }

// ProblemError gives an error the exit code 1.
func ProblemError(err error) error { return &ExitError{Code: ExitProblem, Err: err} }

// ExitWith sets the exit code of a command that has already reported its problem. For 0 it returns nil.
func ExitWith(code int) error {
	if code == ExitOK {
		return nil
	}
	return &ExitError{Code: code}
}

// withExitCode gives an error of a command its exit code, if it has none yet.
func withExitCode(err error) error {
	if _, hasCode := errors.AsType[*ExitError](err); hasCode || err == nil {
		return err
	}
	if errors.Is(err, ErrInterrupted) { // first, because an interrupted request also wraps admin.ErrUnreachable
		return ProblemError(ErrInterrupted)
	}
	if errors.Is(err, admin.ErrUnreachable) {
		return UnreachableError(fmt.Errorf("%w; is gamed running there? Name another node with --admin HOST:PORT or GAMED_SERVER", err))
	}

	if refusal, ok := errors.AsType[*admin.StatusError](err); ok {
		switch refusal.Status {
		case http.StatusUnauthorized, http.StatusForbidden, http.StatusMisdirectedRequest, http.StatusBadRequest:
			return UsageError(err)
		}
	}
	return ProblemError(err)
}
