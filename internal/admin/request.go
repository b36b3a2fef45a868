package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"reflect"
	"strconv"
	"strings"
)

// Param is a parameter in the path, the query or a header.
type Param struct {
	Name       string
	In         string // path, query or header
	Doc        string
	Default    string
	IsRequired bool
	IsNumber   bool   // a whole number that is not negative
	Min, Max   uint64 // a smaller number is raised to Min, and a larger one than Max is an error

	index []int // the field of the request; nil: the request itself
}

// Params returns the operation's parameters. A request is either a string, which is the {id} of the path, or a struct. Its fields are
// strings or integers with a tag path, query or header, and optionally the tags doc, required, default, min and max. A field named Body
// is the JSON body. If the struct has a method validate, the server calls it before the handler.
func (s *Spec) Params() (params []Param) {
	if s.Request.Kind() == reflect.String {
		return []Param{{Name: "id", In: "path", Doc: s.Target, IsRequired: true}}
	}

	for field := range s.Request.Fields() {
		tag := field.Tag.Get
		minimum, _ := strconv.ParseUint(tag("min"), 10, 64) // 0 without the tag
		maximum, _ := strconv.ParseUint(tag("max"), 10, 64)
		for _, in := range []string{"path", "query", "header"} {
			if tag(in) != "" {
				params = append(params, Param{Name: tag(in), In: in, Doc: cmp.Or(tag("doc"), s.Target), Default: tag("default"),
					IsRequired: in == "path" || tag("required") != "", IsNumber: field.Type.Kind() != reflect.String,
					Min: minimum, Max: cmp.Or(maximum, math.MaxInt64), index: field.Index})
			}
		}
	}
	return params
}

// Body returns the field of the request that holds the JSON body. Its tag hint is for a client whose body is invalid.
func (s *Spec) Body() (field reflect.StructField, ok bool) {
	if s.Request.Kind() != reflect.Struct {
		return field, false
	}
	return s.Request.FieldByName("Body")
}

func (p Param) fieldOf(request reflect.Value) reflect.Value {
	if p.index == nil {
		return request
	}
	return request.FieldByIndex(p.index)
}

func (p Param) decode(r *http.Request, into reflect.Value) error {
	var text string
	switch p.In {
	case "path":
		text = r.PathValue(p.Name)
	case "header":
		text = r.Header.Get(p.Name)
	default:
		text = r.URL.Query().Get(p.Name)
	}

	text = cmp.Or(text, p.Default)
	switch {
	case text == "" && p.IsRequired:
		return WithHint(ErrInvalid, fmt.Sprintf("the %s is missing from the %s. %s", p.Name, p.In, p.Doc))
	case !p.IsNumber:
		into.SetString(text)
		return nil
	}

	n, err := strconv.ParseUint(cmp.Or(text, "0"), 10, 64)
	if err != nil || n > p.Max {
		return WithHint(ErrInvalid, fmt.Sprintf("%s: want a whole number up to %d", p.Name, p.Max))
	}
	into.Set(reflect.ValueOf(max(n, p.Min)).Convert(into.Type()))
	return nil
}

// validator is a request that checks and normalizes itself.
type validator interface{ validate() error }

// decodeRequest returns an error that wraps ErrInvalid if the request is invalid.
func decodeRequest[Request any](spec *Spec, r *http.Request) (request Request, err error) {
	value := reflect.ValueOf(&request).Elem()
	for _, p := range spec.Params() {
		if err := p.decode(r, p.fieldOf(value)); err != nil {
			return request, err
		}
	}

	body, hasBody := spec.Body()
	hint := cmp.Or(body.Tag.Get("hint"), "check the request")
	if hasBody {
		in := json.NewDecoder(r.Body)
		in.DisallowUnknownFields() // with a misspelt "until", a ban would last forever
		if err := in.Decode(value.FieldByIndex(body.Index).Addr().Interface()); err != nil {
			return request, WithHint(fmt.Errorf("%w: the body: %w", ErrInvalid, err), hint)
		}
	}

	if v, ok := any(&request).(validator); ok {
		if err := v.validate(); err != nil {
			return request, WithHint(fmt.Errorf("%w: %w", ErrInvalid, err), hint)
		}
	}
	return request, nil
}

// RawRequest is a request in text form, as a command line has it.
type RawRequest struct {
	Params map[string]string // by Param.Name
	Body   []byte
}

func (s *Spec) encodeRequest(request any) (raw RawRequest, err error) {
	value := reflect.ValueOf(request)
	raw.Params = map[string]string{}
	for _, p := range s.Params() {
		raw.Params[p.Name] = fmt.Sprint(p.fieldOf(value))
	}
	if body, ok := s.Body(); ok {
		raw.Body, err = json.Marshal(value.FieldByIndex(body.Index).Interface())
	}
	return raw, err
}

func (s *Spec) newHTTPRequest(raw RawRequest) httpRequest {
	r := httpRequest{method: s.Method(), path: s.Path(), header: http.Header{}, body: raw.Body}
	query := url.Values{}
	for _, p := range s.Params() {
		switch text := raw.Params[p.Name]; p.In {
		case "path":
			r.path = strings.Replace(r.path, "{"+p.Name+"}", url.PathEscape(text), 1)
		case "header":
			r.header.Set(p.Name, text)
		default:
			query.Set(p.Name, text)
		}
	}

	if len(query) > 0 {
		r.path += "?" + query.Encode()
	}
	return r
}
