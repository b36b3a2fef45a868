// Package formats tests that all which two releases share has only grown since the predecessor: the formats on the wire and on disk, the
// public Go API, the files of the built-in pages, and what operators' tools rely on. It reads the predecessor's source from git, so no
// change to a golden file can hide a removal. CONTRIBUTING.md explains how to change a format in two releases.
package formats
