package codec

import (
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

type color string

type item struct {
	Name  string `limit:"1..8"`
	Count uint8
}

// all has a field of every supported kind.
type all struct {
	Bool     bool
	Int      int
	Tiny     int8
	Short    int16
	Long     int32
	Unsigned uint64
	Half     float32
	Float    float64
	Text     string
	Color    color
	Bytes    []byte
	Items    []item
	Pair     [2]int
	Scores   map[string]int
	ByNumber map[int16]item
	Next     *all
	At       time.Time
	Left     time.Duration
	RetryMS  int `msgpack:"retry"`
	secret   int `json:"-"`
	item
}

func forType[T any](t testing.TB, use Use) *Codec {
	t.Helper()
	c, err := For(reflect.TypeFor[T](), use)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func text(t *testing.T, b []byte) string {
	t.Helper()
	j, err := wire.AppendJSON(nil, b)
	if err != nil {
		t.Fatal(err)
	}
	return string(j)
}

func draw(t *rapid.T, deep int) all {
	v := all{Bool: rapid.Bool().Draw(t, "bool"), Int: rapid.Int().Draw(t, "int"), Tiny: rapid.Int8().Draw(t, "tiny"),
		Short: rapid.Int16().Draw(t, "short"),
		Long:  rapid.Int32().Draw(t, "long"), Unsigned: rapid.Uint64().Draw(t, "unsigned"), Half: rapid.Float32().Draw(t,
			"half"), Float: rapid.Float64().Draw(t, "float"),
		Text: rapid.String().Draw(t, "text"), Color: color(rapid.String().Draw(t, "color")), Bytes: rapid.SliceOf(rapid.Byte()).Draw(t, "bytes"),
		Pair: [2]int{1, rapid.Int().Draw(t, "pair")}, Scores: rapid.MapOf(rapid.String(), rapid.Int()).Draw(t,
			"scores"), ByNumber: map[int16]item{},
		At: time.UnixMilli(rapid.Int64Range(-1e12, 1e13).Draw(t, "at")).UTC(), Left: time.Duration(rapid.Int32().Draw(t,
			"left")) * time.Millisecond,
		RetryMS: 7, secret: rapid.Int().Draw(t, "secret"), item: item{"inner", 3}}

	for i := range rapid.IntRange(0, 3).Draw(t, "items") {
		v.Items = append(v.Items, item{"x", uint8(i)})
		v.ByNumber[int16(-i)] = item{"y", uint8(i)}
	}
	if deep > 0 && rapid.Bool().Draw(t, "deeper") {
		next := draw(t, deep-1)
		v.Next = &next
	}
	return v
}

func TestState_RoundTrip(t *testing.T) {
	c := forType[all](t, State)
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		v := draw(t, 2)
		b := Append(c, nil, &v)
		var got all
		Init(c, &got)
		if err := read(c, b, &got); err != nil {
			t.Fatal(err)
		}
		if v.Bytes == nil {
			v.Bytes = []byte{}
		}
		if again := Append(c, nil, &got); string(again) != string(b) || got.secret != v.secret || !reflect.DeepEqual(got.Scores, v.Scores) {
			t.Fatalf("round trip = %+v\nwant %+v", got, v)
		}
	})
}

func TestMessage_FieldNames(t *testing.T) {
	type out struct {
		By      string
		RetryMS int
		HTTPGet bool
		hidden  int `json:"-"`
		Any     any
	}

	v := out{By: "ann", RetryMS: 5, hidden: 1, Any: []item{{"a", 1}}}
	if got := text(t, Append(forType[out](t, Message), nil,
		&v)); got != `{"by":"ann","retry_ms":5,"http_get":false,"any":[{"name":"a","count":1}]}` {
		t.Errorf("Append = %s, want snake_case keys and no unexported field", got)
	}
	if forType[out](t, Message).CanRead() {
		t.Error("CanRead = true for a field of type any, want false")
	}
}

func TestErrors_NameTheCause(t *testing.T) {
	type in struct {
		Amount    int64   `limit:"1..9007199254740992"`
		Speed     float32 `limit:"..1.5"`
		Items     []item  `limit:"..2"`
		Small     int8
		Tenth     float32       `limit:"..0.1"`
		Wait      time.Duration `limit:"..500"`
		PlayerIDs []int
		Note      string
		Where     map[string]item
	}

	c := forType[in](t, Message)
	for json, why := range map[string]string{
		`{"amount":1,"speed":1.5,"items":[{"name":"a"}],"small":-128,"more":[1]}`: "",
		`{"amount":17.0}`:              "",
		`{}`:                           "amount: want 1 to 9007199254740992, got 0",
		`null`:                         "amount: want 1 to 9007199254740992, got 0",
		`{"amount":9007199254740993}`:  "amount: want 1 to 9007199254740992, got 9007199254740993",
		`{"amount":"5"}`:               "amount: want a whole number",
		`{"amount":5.5}`:               "amount: want a whole number",
		`{"amount":1,"speed":2}`:       "speed: want at most 1.5, got 2",
		`{"amount":1,"small":300}`:     "small: want a whole number of 8 bits",
		`{"amount":1,"items":[{},{}]}`: "items[0].name: want 1 to 8 bytes, got 0",
		`{"amount":1,"items":[{"name":"a"},{"name":"a"},{"name":"a"}]}`: "items: want at most 2 values, got 3",
		`{"amount":1,"items":[{"name":"a","count":-1}]}`:                "items[0].count: want a whole number that is not negative",
		`{"amount":1,"where":{"b":{"name":"123456789"}}}`:               "where.b.name: want 1 to 8 bytes, got 9",
		`{"amount":1,"tenth":0.1,"wait":500}`:                           "",
		`{"amount":1,"wait":501}`:                                       "wait: want at most 500 ms, got 501",
		`{"amount":1,"speed":-1e39}`:                                    "speed: want a number",
		`{"amount":1,"player_ids":1}`:                                   "player_ids: want a list",
		`[1]`:                                                           "want a map",
	} {
		b, err := wire.AppendFromJSON(nil, []byte(json))
		if err != nil {
			t.Fatal(json, err)
		}
		var v in
		got := ""
		if err := read(c, b, &v); err != nil {
			got = err.Error()
		}
		if got != why {
			t.Errorf("Read(%s): error = %q, want %q", json, got, why)
		}
	}

	if read(forType[map[string]int](t, Message), []byte("\x81\xa1\xff\x01"), new(map[string]int)) == nil {
		t.Error("Read accepted a key that is not UTF-8")
	}
	if read(forType[float64](t, Message), wire.AppendFloat(nil, math.Inf(1)), new(float64)) == nil {
		t.Error("Read accepted infinity")
	}

	bad := wire.AppendStr(wire.AppendStr(wire.AppendMap(nil, 1), "note"), "\xff")
	if err := read(c, bad, new(in)); err == nil || err.Error() != "note: want text in UTF-8" {
		t.Errorf("Read of invalid UTF-8 = %v, want an error that names the field", err)
	}
}

// Stored state outlives the code that wrote it, so fields can be added and removed.
func TestState_AllowsNewFields(t *testing.T) {
	type before struct{ Gone, Stays int }
	type after struct {
		Stays int
		New   map[string]int
	}
	b := Append(forType[before](t, State), nil, &before{1, 2})
	var v after
	c := forType[after](t, State)
	Init(c, &v)

	if err := read(c, b, &v); err != nil || v.Stays != 2 || v.New == nil {
		t.Errorf("Read = %+v, %v, want Stays 2 and an initialized map", v, err)
	}

	var list []after
	if err := read(forType[[]after](t, State), append(wire.AppendArray(nil, 1), b...), &list); err != nil || list[0].New == nil {
		t.Errorf("Read of a list = %+v, %v, want an initialized map in its element", list, err)
	}
}

func TestUnsupportedType_RejectedAtStartup(t *testing.T) {
	type deep struct{ Inner struct{ C chan int } }
	for want, err := range map[string]error{
		"Inner":    of[deep](State),
		"restored": of[struct{ A any }](State),
		"keys":     of[struct{ M map[[2]int]int }](State),
		"limit": of[struct {
			N int `limit:"5"`
		}](Message),
		"has no limit": of[struct {
			B bool `limit:"1..2"`
		}](Message),
		"two fields": of[struct {
			A int
			B int `msgpack:"a"`
		}](Message),
		"func() cannot be e": of[func()](Message),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("For = %v, want an error with %q", err, want)
		}
	}
}

func of[T any](use Use) error { _, err := For(reflect.TypeFor[T](), use); return err }

func FuzzRead(base *testing.F) {
	f := tier.NewFuzzer(base)
	c := forType[all](f, Message)
	v := all{Text: "x", Scores: map[string]int{"a": 1}, Next: &all{Float: math.Pi}}
	f.Add(Append(c, nil, &v))
	f.Fuzz(func(t *testing.T, b []byte) {
		var v all
		if wire.Check(b) == nil && read(c, b, &v) == nil {
			Append(c, nil, &v)
		}
	})
}

func TestRequiredAndOmittedFields(t *testing.T) {
	type order struct {
		Note  *string `msgpack:",omitempty"`
		Count int     `msgpack:"n,required"`
	}
	c, err := For(reflect.TypeFor[order](), Message)
	if err != nil {
		t.Fatal(err)
	}

	for want, v := range map[string]order{`{"n":0}`: {}, `{"note":"a","n":1}`: {new("a"), 1}} {
		b := Append(c, nil, &v)
		if text, _ := wire.AppendJSON(nil, b); string(text) != want || read(c, b, new(order)) != nil {
			t.Errorf("Append = %s, want %s, which Read must accept", text, want)
		}
	}

	for _, text := range []string{`null`, `{}`, `{"note":"a"}`, `{"n":null}`} {
		b, _ := wire.AppendFromJSON(nil, []byte(text))
		if err := read(c, b, new(order)); err == nil || err.Error() != "n: want a value" {
			t.Errorf("Read(%s) = %v, want an error that n is required", text, err)
		}
	}
}

// The backend API finds a misspelled key by reading in the mode Explicit. An omitted optional field must not hide it.
func TestOptionalFields_NeverRequired(t *testing.T) {
	type grant struct {
		Amount int
		Note   *string
		Reason string `msgpack:",optional"`
	}
	c := codecFor[grant](t, Message)
	b, _ := wire.AppendFromJSON(nil, []byte(`{"amount":1,"raeson":"refund"}`))

	for _, mode := range []Mode{Lenient, Public, Strict, Explicit} {
		if unknown, err := Read(c, b, new(grant), mode); unknown != 1 || err != nil {
			t.Errorf("Read in mode %d = %d unknown keys, %v; want 1, nil", mode, unknown, err)
		}
	}
}

func read[T any](c *Codec, b []byte, v *T) error {
	_, err := Read(c, b, v, Lenient)
	return err
}
