package sim

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// heapSearch finds the strings that contain a text, in all that can be reached from a value.
type heapSearch struct {
	text    string
	visited map[heapObject]bool
	fields  map[string]bool // the result: the last fields on the path to each string
	path    []string
}

type heapObject struct {
	address uintptr
	of      reflect.Type
}

func (s *heapSearch) visit(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		if strings.Contains(v.String(), s.text) {
			s.fields[strings.Join(s.path[max(len(s.path)-3, 0):], " > ")] = true
		}
	case reflect.Pointer:
		if object := (heapObject{address: v.Pointer(), of: v.Type()}); !v.IsNil() && !s.visited[object] {
			s.visited[object] = true
			s.visit(v.Elem())
		}
	case reflect.Interface:
		s.visit(v.Elem())
	case reflect.Map:
		for key, value := range v.Seq2() {
			s.visit(key)
			s.visit(value)
		}
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && v.Type().Elem().Kind() > reflect.Complex128; i++ {
			s.visit(v.Index(i))
		}
	case reflect.Struct:
		s.visitFields(v)
	default:
	}
}

// visitFields leaves out the simulator, its stores, and a worker's scratch space, which points to the last entity that has used it.
func (s *heapSearch) visitFields(v reflect.Value) {
	of := v.Type()
	if slices.Contains([]string{"sim.world", "sim.node", "sim.conn", "storetest.Memory", "entity.Local", "room.Local"}, of.String()) {
		return
	}
	for i := range v.NumField() {
		s.path = append(s.path, of.Name()+"."+of.Field(i).Name)
		s.visit(v.Field(i))
		s.path = s.path[:len(s.path)-1]
	}
}

// findInMemory returns the fields in which any node has a string with this text.
func (w *world) findInMemory(text string) []string {
	s := heapSearch{text: text, visited: map[heapObject]bool{}, fields: map[string]bool{}}
	for _, n := range w.slots {
		s.visit(reflect.ValueOf(n.core))
	}
	return slices.Sorted(maps.Keys(s.fields))
}

// playQuestion plays a show of one question, and lets everybody leave. meanwhile runs when some have answered.
func (w *world) playQuestion(topic string, players int, meanwhile func()) {
	host := w.addPhone("host", topic, 0)
	show := quiz(1)
	show.Questions[0].Seconds = 3
	w.callAll("open", show, host)
	var fans []*phone
	for i := range players {
		name := fmt.Sprint("fan", len(topic), "-", i)
		fans = append(fans, w.addPhone(name, branchOf(topic, name), 0))
	}

	w.callAll("join", nil, fans...)
	w.callAll("start", nil, host)
	w.awaitPhase(host, "question")
	w.run(time.Second, nil)
	w.callAll("answer", answer{Q: 1}, fans[:players*2/3]...)
	meanwhile()
	w.awaitPhase(host, "over")
	for i, p := range append(fans, host) {
		p.leave(i%2 == 0)
	}
}

// Shows with and without branches are played through faults, and more faults follow. Then all their players and rooms must leave memory.
// Standings and rounds expire when others are added, so the next show must leave only the alarms of the earlier ones.
func TestSimShow_LeavesOnlyAlarms(t *testing.T) {
	seeds(t, 1, 10, func(w *world) {
		injectFaults := func() {
			w.makeFaults([]string{"kill A", "kill A dark", "stop A", "move A", "move A", "lose A B", "pause", "store-down A"}, 2)
			w.endFaults()
		}
		w.sessionTTL = time.Minute
		w.buildCluster(3, 0, true, pick(w.rnd, "files", "database+dirs"))
		for _, topic := range []string{"trivia:finished", "trivia:finished..4"} {
			w.playQuestion(topic, 12, injectFaults)
			injectFaults()
		}
		w.awaitIdle(0)
		w.skip(time.Hour)
		w.settle()

		w.playQuestion("trivia:next", 90, func() {}) // so many that each worker has one who answers
		for _, fields := range w.findInMemory("trivia:finished") {
			if !strings.Contains(fields, "wakeUpQueue.tried") { // the topics of an alarm
				w.fail("a finished show is still in memory, in %s", fields)
			}
		}
	})
}
