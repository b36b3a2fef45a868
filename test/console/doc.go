// Package console tests the operators' web page in a real browser, with a cluster of real nodes. It contains only tests:
//
//	go test ./test/console                              # needs Chromium: apt install chromium
//	go test ./test/console -screenshots /tmp/pictures   # also saves a picture of the page in each state
package console
