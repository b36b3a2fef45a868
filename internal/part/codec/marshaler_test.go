package codec

import (
	"errors"
	"log/slog"
	"math/big"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"
)

// label is a struct with a text marshaler that could also be encoded field by field.
type label struct{ Text string }

func (l label) MarshalText() ([]byte, error) { return []byte("<" + l.Text + ">"), nil }

func (l *label) UnmarshalText(b []byte) error {
	l.Text = strings.Trim(string(b), "<>")
	return nil
}

// storedBefore has types with marshalers that 0.1.0 could store.
type storedBefore struct {
	netip.Addr
	V4, V6, None netip.Addr
	Prefix       netip.Prefix
	Big          *big.Int
	Label        label
	IP           net.IP
	Levels       map[slog.Level]slog.Level
}

func sampleStoredBefore() storedBefore {
	return storedBefore{
		Addr:   netip.MustParseAddr("192.0.2.1"),
		V4:     netip.MustParseAddr("192.0.2.2"),
		V6:     netip.MustParseAddr("fe80::1%eth0"),
		Prefix: netip.MustParsePrefix("10.0.0.0/8"),
		Big:    big.NewInt(-77),
		Label:  label{Text: "a"},
		IP:     net.IP{1, 2, 3, 4},
		Levels: map[slog.Level]slog.Level{slog.LevelWarn: slog.LevelError},
	}
}

// opaque can be encoded only with its marshaler, which fails for the zero value.
type opaque struct{ value any }

func (o opaque) MarshalBinary() ([]byte, error) {
	text, ok := o.value.(string)
	if !ok {
		return nil, errors.New("not a string")
	}
	return []byte(text), nil
}

func (o *opaque) UnmarshalBinary(b []byte) error {
	o.value = string(b)
	return nil
}

func codecFor[T any](t *testing.T, use Use) *Codec {
	t.Helper()
	c, err := For(reflect.TypeFor[T](), use)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func checkDecoded[T any](t *testing.T, c *Codec, encoded []byte, want T) {
	t.Helper()
	var got T
	unknown, err := Read(c, encoded, &got, Strict)
	if err != nil || unknown != 0 || !reflect.DeepEqual(got, want) {
		t.Errorf("Read = %+v, %d unknown keys, %v; want %+v", got, unknown, err, want)
	}

	// DeepEqual follows the pointer by whose identity netip recognizes IPv4. The marshaler does not.
	if string(Append(c, nil, &got)) != string(Append(c, nil, &want)) {
		t.Errorf("Read = %+v, which is not encoded like %+v", got, want)
	}
}

func checkRoundTrip[T any](t *testing.T, v T) {
	t.Helper()
	for _, use := range []Use{State, Own} {
		c := codecFor[T](t, use)
		checkDecoded(t, c, Append(c, nil, &v), v)
	}
}

func TestMarshaler_RoundTrip(t *testing.T) {
	checkRoundTrip(t, sampleStoredBefore())
	checkRoundTrip(t, []*opaque{{value: "a"}, {value: ""}, {}, nil})
	checkRoundTrip(t, rand.NewPCG(1, 2))
}

func TestMarshaler_MapKeys(t *testing.T) {
	checkRoundTrip(t, map[netip.Addr]int{{}: 1, netip.MustParseAddr("192.0.2.1"): 2, netip.MustParseAddr("::1"): 3})
	checkRoundTrip(t, map[opaque]int{{value: "\xff"}: 1, {value: "b"}: 2})
}

func TestMarshaler_PromotedMethodsLoseNoField(t *testing.T) {
	type payment struct {
		time.Time
		Coins int
	}
	checkRoundTrip(t, payment{Time: time.UnixMilli(5).UTC(), Coins: 7})
}

// The file was written by the codec of gamed 0.1.0. Do not regenerate it.
func TestMarshaler_ReadsFirstRelease(t *testing.T) {
	saved, err := os.ReadFile("testdata/marshalers-0.1.0.msgpack")
	if err != nil {
		t.Fatal(err)
	}

	c := codecFor[storedBefore](t, State)
	state := sampleStoredBefore()
	checkDecoded(t, c, saved, state)
	checkDecoded(t, codecFor[storedBefore](t, Own), saved, state)

	// Merge carries the old keys of the embedded struct over. They must not override the change.
	known := Append(c, nil, &state)
	state.Addr = netip.MustParseAddr("192.0.2.9")
	state.V4 = netip.Addr{}
	state.None = state.Addr
	checkDecoded(t, c, Merge(nil, saved, known, Append(c, nil, &state)), state)
}

func TestMarshaler_IsNotUsedForClients(t *testing.T) {
	got := Append(codecFor[label](t, Message), nil, &label{Text: "a"})
	if want := "\x81\xa4text\xa1a"; string(got) != want {
		t.Errorf("Append = %q, want %q", got, want)
	}
}

func TestMarshaler_UnmarshalErrorNamesField(t *testing.T) {
	_, err := Read(codecFor[storedBefore](t, State), []byte("\x81\xa2v4\xa1x"), new(storedBefore), Unchecked)
	if err == nil || !strings.HasPrefix(err.Error(), "v4: want a valid netip.Addr") {
		t.Errorf("Read = %v, want an error that names v4 and its type", err)
	}
}

func TestMarshaler_MarshalErrorPanics(t *testing.T) {
	defer func() {
		if got, want := recover(), "game: marshal codec.opaque: not a string"; got != want {
			t.Errorf("panic = %v, want %q", got, want)
		}
	}()
	Append(codecFor[opaque](t, State), nil, &opaque{value: 1})
}
