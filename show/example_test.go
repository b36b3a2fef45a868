package show_test

import (
	"gamed"
	"gamed/show"
)

// A server that hosts shows with "quiznight show start questions.csv". The game bank pays the prizes.
func ExampleNew() { //nolint:testableexamples // it ends the process
	gamed.MainWith(gamed.Options{
		Name:       "quiznight",
		Extensions: []gamed.Extension{show.New(show.Options{})},
	})
}
