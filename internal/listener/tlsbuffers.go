package listener

import (
	"bytes"
	"crypto/tls"
	"reflect"
	"unsafe"
)

// crypto/tls keeps the buffers of the handshake as long as the connection lives. They are half of the memory of an idle connection, and
// there is no method to free them. So freeTLSBuffers replaces them by new ones: two bytes.Buffers and a bytes.Reader, which are empty after
// the handshake. Their fields are found by name and type. If a new version of Go has other fields, it does nothing.
var (
	tlsRawInput, hasRawInputField = tlsFieldOffset[bytes.Buffer]("rawInput")
	tlsHand, hasHandField         = tlsFieldOffset[bytes.Buffer]("hand")
	tlsInput, hasInputField       = tlsFieldOffset[bytes.Reader]("input")
)

func tlsFieldOffset[T any](name string) (offset uintptr, ok bool) {
	f, ok := reflect.TypeFor[tls.Conn]().FieldByName(name)
	return f.Offset, ok && f.Type == reflect.TypeFor[T]()
}

// maxRetainedInput is the input buffer that a connection keeps, in bytes. It is enough for usual frames.
const maxRetainedInput = 4 << 10

// freeTLSBuffers frees the buffers of a finished handshake, or later of a long read. Nothing may read from the connection meanwhile.
func freeTLSBuffers(conn *tls.Conn, isAfterHandshake bool) {
	if !hasRawInputField || !hasHandField || !hasInputField {
		return
	}

	at := func(offset uintptr) unsafe.Pointer { return unsafe.Add(unsafe.Pointer(conn), offset) }
	raw := (*bytes.Buffer)(at(tlsRawInput))
	hand := (*bytes.Buffer)(at(tlsHand))
	input := (*bytes.Reader)(at(tlsInput))
	if (isAfterHandshake || raw.Cap() > maxRetainedInput) && raw.Len()+hand.Len()+input.Len() == 0 {
		*raw = bytes.Buffer{}
		*hand = bytes.Buffer{}
		*input = bytes.Reader{}
	}
}
