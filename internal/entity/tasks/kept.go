package tasks

import (
	"slices"

	"gamed/protocol"
)

// Section is the section of an entity's state with the tasks that its next owner starts again.
const Section = "gt"

// Kept is a task that the next owner starts again.
type Kept struct {
	Topic, Tag, Name string
	Arg              []byte
}

// Append encodes the task.
func (k *Kept) Append(b []byte) []byte {
	b = protocol.AppendStr(protocol.AppendStr(protocol.AppendStr(b, k.Topic), k.Tag), k.Name)
	return protocol.AppendBin(b, k.Arg)
}

// Parse reads what Append wrote, up to the first damage.
func Parse(b []byte) (list []*Kept) {
	for c := protocol.NewCursor(b); len(c.Rest()) > 0; {
		topic, ok1 := c.Text()
		tag, ok2 := c.Text()
		name, ok3 := c.Text()
		arg, ok4 := c.Text()
		if slices.Contains([]bool{ok1, ok2, ok3, ok4}, false) {
			break
		}
		list = append(list, &Kept{string(topic), string(tag), string(name), append([]byte(nil), arg...)})
	}
	return list
}
