// Package conformance tests gamed's client libraries: a scripted server runs short scenarios with a library and checks what it does. A
// scenario is a text file, called a transcript. It specifies
//
//   - what the app does,
//   - which frames the client must send, and what the server replies,
//   - where the connection breaks,
//   - what the app must see.
//
// All libraries play the same transcripts, each in its own dialect. Like a real node, the server recognizes msgpack frames, JSON lines
// and WebSocket by their first bytes.
//
//	script, err := Load("transcripts/resume.txt")
//	server, err := Listen()
//	err = server.Play(ctx, script, app, "") // nil: the library passed
//
// An App is the library under test. Usually it is a driver program that reads commands and writes reports; Run starts it. README.md
// describes transcripts and drivers for authors of other libraries.
package conformance
