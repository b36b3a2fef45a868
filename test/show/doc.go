// Package show tests whole shows on real processes: in browsers, with a large crowd, and beside silent machines. The tests are long and
// need an idle machine, so they run only with -show.all, as in `make faults`.
package show
