package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Spec describes an operation of the admin API. Its route, access check, audit entry, client call, OpenAPI description and command are
// all derived from it. operations.go declares the operations.
type Spec struct {
	ID          string // the operationId in OpenAPI
	Route       string // "METHOD /path"; the only wildcard is {id}
	Target      string // what {id} stands for
	Summary     string // one line, without a period
	Description string

	// Commands are the usage lines of generated commands, such as "player kick PLAYER". An operation has none if its command is written
	// by hand, to print a table or to wait for progress.
	Commands []string
	Outcome  string // what such a command prints after an [Action]; %s stands for its argument

	Roles      []Role // a token needs one of these, or a role that includes one. Only the public health checks have none
	Audit      string // the action's name in the audit log; "": not logged, which only GET may be
	IsReadOnly bool   // a POST that changes nothing

	Status       int    // the HTTP status of a success; 0: 200
	RejectStatus int    // an error status whose body is a Response, not a [Failure]; 0: none
	MediaType    string // the response's type if it is not JSON

	Request, Response reflect.Type // set from the operation's type parameters
}

// None is the request or response of an operation that has none.
type None struct{}

// specs is written only while the package is initialized.
var specs []*Spec

// Specs returns all operations, in the order of their declaration. Do not change them.
func Specs() []*Spec { return specs }

func declare[Request, Response any](spec Spec) *Spec {
	if spec.Method() != http.MethodGet && spec.Audit == "" {
		panic("admin: " + spec.Route + " needs a name for the audit log")
	}

	spec.Request = reflect.TypeFor[Request]()
	spec.Response = reflect.TypeFor[Response]()
	spec.Status = cmp.Or(spec.Status, http.StatusOK)
	specs = append(specs, &spec)
	return &spec
}

// Method returns the route's HTTP method.
func (s *Spec) Method() string { return strings.Fields(s.Route)[0] }

// Path returns the route's path.
func (s *Spec) Path() string { return strings.Fields(s.Route)[1] }

// DescribeAccess returns a sentence about who may use the operation.
func (s *Spec) DescribeAccess() string {
	switch {
	case len(s.Roles) == 0:
		return "It needs no token."
	case s.Audit == "":
		return "It needs the role " + joinRoles(s.Roles) + "."
	}
	return "It needs the role " + joinRoles(s.Roles) + ", and is logged."
}

// Operation is an operation with a JSON response. [Spec.Params] explains the type Request.
type Operation[Request, Response any] struct{ *Spec }

func newOperation[Request, Response any](spec Spec) Operation[Request, Response] {
	return Operation[Request, Response]{Spec: declare[Request, Response](spec)}
}

// Action is an operation that changes something, and responds with [Done].
type Action[Request any] struct{ *Spec }

func newAction[Request any](spec Spec) Action[Request] {
	return Action[Request]{Spec: declare[Request, Done](spec)}
}

// Done is the response to a request that changes something.
type Done struct {
	Action    string `json:"action"`
	Target    string `json:"target"`            // the node, player or topic
	IsUnknown bool   `json:"unknown,omitempty"` // the action took effect, but the cluster had no login and no state of this player
}

// WithResponse returns the action as an operation, for a handler or a caller that needs its [Done].
func (op Action[Request]) WithResponse() Operation[Request, Done] {
	return Operation[Request, Done](op)
}

// Stream is an operation that responds with server-sent events, each of which is an Item.
type Stream[Request, Item any] struct{ *Spec }

func newStream[Request, Item any](spec Spec) Stream[Request, Item] {
	spec.MediaType = "text/event-stream"
	return Stream[Request, Item]{Spec: declare[Request, Item](spec)}
}

// Handler is an operation together with its implementation.
type Handler struct {
	Spec  *Spec
	serve func(*Server, http.ResponseWriter, *http.Request)
}

// HandledBy returns the operation's handler. handle must be safe for concurrent use, and return before its context expires. Its error
// selects the HTTP status by wrapping one such as [ErrNotFound].
func (op Operation[Request, Response]) HandledBy(handle func(context.Context, Request) (Response, error)) Handler {
	return newJSONHandler(op.Spec, func(r *http.Request, request Request) (Response, error) { return handle(r.Context(), request) })
}

// HandledBy is like [Operation.HandledBy].
func (op Action[Request]) HandledBy(handle func(context.Context, Request) error) Handler {
	return newJSONHandler(op.Spec, func(r *http.Request, request Request) (Done, error) {
		return Done{Action: op.Audit, Target: r.PathValue("id")}, handle(r.Context(), request)
	})
}

// auditedRequest is a request whose audit entry says more than the {id} of its path.
type auditedRequest[Response any] interface {
	describeForAudit(Response) (target string, details []any)
}

// rejectable is the response of an operation with a RejectStatus.
type rejectable interface{ isRejection() bool }

func newJSONHandler[Request, Response any](spec *Spec, handle func(*http.Request, Request) (Response, error)) Handler {
	return Handler{Spec: spec, serve: func(s *Server, w http.ResponseWriter, r *http.Request) {
		request, err := decodeRequest[Request](spec, r)
		if err != nil {
			writeError(w, err)
			return
		}

		ctx, cancel := context.WithTimeout(r.Context(), responseTimeout-time.Second)
		defer cancel()
		response, err := handle(r.WithContext(ctx), request)

		target := r.PathValue("id")
		var details []any
		if audited, ok := any(request).(auditedRequest[Response]); ok {
			target, details = audited.describeForAudit(response)
		}
		s.writeAuditLog(r, spec, target, err, details...)

		switch {
		case err != nil:
			writeError(w, err)
		case spec.RejectStatus != 0 && any(response).(rejectable).isRejection():
			writeJSON(w, spec.RejectStatus, response)
		default:
			replaceNilSlices(reflect.ValueOf(&response).Elem())
			writeJSON(w, spec.Status, response)
		}
	}}
}

// replaceNilSlices makes a list, and the required lists in a struct, appear in JSON as [] instead of null.
func replaceNilSlices(v reflect.Value) {
	switch v.Kind() {
	case reflect.Slice:
		if v.IsNil() {
			v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.Tag.Get("required") != "" {
				replaceNilSlices(value)
			}
		}
	}
}

// writeAuditLog records who has changed something, or has read players' data.
func (s *Server) writeAuditLog(r *http.Request, spec *Spec, target string, err error, details ...any) {
	if spec.Audit == "" {
		return
	}

	message := "admin change"
	if isReadOnly(r) || spec.IsReadOnly {
		message = "admin read"
	}
	who, _ := r.Context().Value(bearerKey{}).(Bearer)
	s.audit.With(details...).Info(message, "action", spec.Audit, "target", target,
		"by", who.Name, "role", who.Role.String(), "remote", r.RemoteAddr, "err", err)
}

// CheckHandlers returns an error for each operation that neither these handlers nor the server itself implement.
func CheckHandlers(handlers []Handler) (err error) {
	handlers = append(new(Server).builtinHandlers(), handlers...)
	for _, spec := range specs {
		if !slices.ContainsFunc(handlers, func(h Handler) bool { return h.Spec == spec }) {
			err = errors.Join(err, fmt.Errorf("%s has no handler", spec.Route))
		}
	}
	return err
}
