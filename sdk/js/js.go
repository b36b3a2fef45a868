// Package js contains the JavaScript client, so that Go programs can serve it to browsers.
package js

import _ "embed" // for the file below

// Client is gamed.js, an ES module.
//
//go:embed gamed.js
var Client []byte
