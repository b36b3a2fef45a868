package bank

import (
	"crypto/sha256"
	"encoding/binary"
	"strconv"
)

// usedIDs deduplicates operations. It is a ring buffer of the last maxRememberedOperations operations that had an id. The whole state of an
// account is encoded and saved at each change. To keep that cheap, each operation is a few raw bytes that need no encoding, and a new one
// overwrites the oldest in place.
type usedIDs struct {
	Records []byte `msgpack:"r"` // for each: a hash of the id, a hash of the operation, and the balance in the reply
	Oldest  int    `msgpack:"o"` // where in Records the oldest begins
}

// Where the fields of a record end, in bytes. Two ids of one account have a hash collision once in 10¹⁷ operations.
const (
	idEnd        = 8
	operationEnd = idEnd + 4
	recordBytes  = operationEnd + 8
)

func hashID(id string) uint64 {
	sum := sha256.Sum256([]byte(id))
	return binary.LittleEndian.Uint64(sum[:])
}

func (op operation) hashContent() uint32 {
	sum := sha256.Sum256([]byte(op.Kind + " " + strconv.FormatInt(op.Amount, 10) + " " + op.To))
	return binary.LittleEndian.Uint32(sum[:])
}

// findRecord returns the record of an id, or nil.
func (u *usedIDs) findRecord(id string) []byte {
	if id == "" {
		return nil
	}

	hash := hashID(id)
	for rest := u.Records; len(rest) >= recordBytes; rest = rest[recordBytes:] {
		if binary.LittleEndian.Uint64(rest) == hash {
			return rest[:recordBytes]
		}
	}
	return nil
}

func (u *usedIDs) hasID(id string) bool { return u.findRecord(id) != nil }

// findAnswer returns the cached reply to an operation. It fails if the id was used for a different operation.
func (u *usedIDs) findAnswer(op operation) (balance int64, isFound bool, err error) {
	switch record := u.findRecord(op.ID); {
	case record == nil:
		return 0, false, nil
	case binary.LittleEndian.Uint32(record[idEnd:]) != op.hashContent():
		return 0, false, errConflict
	default:
		return int64(binary.LittleEndian.Uint64(record[operationEnd:])), true, nil //nolint:gosec // at most Max
	}
}

// addOperation records an operation and its reply.
func (u *usedIDs) addOperation(op operation, balance int64) {
	record := binary.LittleEndian.AppendUint64(make([]byte, 0, recordBytes), hashID(op.ID))
	record = binary.LittleEndian.AppendUint32(record, op.hashContent())
	record = binary.LittleEndian.AppendUint64(record, uint64(balance)) //nolint:gosec // never negative
	if len(u.Records) < maxRememberedOperations*recordBytes {
		u.Records = append(u.Records, record...)
		return
	}

	copy(u.Records[u.Oldest:], record)
	u.Oldest = (u.Oldest + recordBytes) % len(u.Records)
}
