package codec

import (
	"encoding/binary"
	"net/netip"
	"reflect"
	"unsafe"
)

var addrType = reflect.TypeFor[netip.Addr]()

// legacyAddr is a netip.Addr, such as a player's network, as gamed 0.1.0 stored it. Reading it field by field would turn an IPv4 address
// into an IPv6 address, because netip tells them apart by the identity of a pointer.
type legacyAddr struct {
	Addr struct{ Hi, Lo uint64 }
	Z    struct {
		Value *struct {
			IsV6   bool
			ZoneV6 string
		}
	}
}

func (m *compiler) legacyAddrReader() func(*reader, unsafe.Pointer) error {
	c, _ := m.compile(reflect.TypeFor[legacyAddr]()) // it has only plain fields
	return func(cur *reader, p unsafe.Pointer) error {
		var old legacyAddr
		err := c.read(cur, unsafe.Pointer(&old))
		*(*netip.Addr)(p) = old.toAddr()
		return err
	}
}

func (a *legacyAddr) toAddr() netip.Addr {
	var raw [16]byte
	binary.BigEndian.PutUint64(raw[:8], a.Addr.Hi)
	binary.BigEndian.PutUint64(raw[8:], a.Addr.Lo)

	switch family := a.Z.Value; {
	case family == nil:
		return netip.Addr{}
	case family.IsV6:
		return netip.AddrFrom16(raw).WithZone(family.ZoneV6)
	default:
		return netip.AddrFrom16(raw).Unmap()
	}
}
