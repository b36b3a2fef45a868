//go:build integration

package conformance

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
)

// Driver is a program that runs many clients with one client library. It reads commands from its standard input and writes reports to
// its standard output. Each line is a JSON array that begins with the client's name.
type Driver struct {
	in      io.WriteCloser
	closed  func() error
	process *os.Process // nil unless Run has started it

	writing sync.Mutex // separate from mu: a write may block until the driver's reports are read

	mu      sync.Mutex // guards clients
	clients map[string]*Client
}

// Client is one client of a driver. It implements [App].
type Client struct {
	driver  *Driver
	name    string
	reports chan []any
}

// Run starts a driver program. Its standard error goes to the test's.
func Run(program string, args ...string) (*Driver, error) {
	cmd := exec.Command(program, args...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}

	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the driver: %w", err)
	}
	d := NewDriver(in, out, cmd.Wait)
	d.process = cmd.Process
	return d, nil
}

// NewDriver returns a driver that reads and writes these streams. closed is called when out reaches EOF.
func NewDriver(in io.WriteCloser, out io.Reader, closed func() error) *Driver {
	d := &Driver{in: in, closed: closed, clients: map[string]*Client{}}
	go d.read(out)
	return d
}

func (d *Driver) read(out io.Reader) {
	lines := bufio.NewReader(out)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			break
		}
		v, err := decode(line)
		report, ok := v.([]any)
		if err != nil || !ok || len(report) < 2 {
			fmt.Fprintf(os.Stderr, "driver: malformed report: %s", line)
			continue
		}
		d.Client(fmt.Sprint(report[0])).reports <- report[1:]
	}

	if err := d.closed(); err != nil {
		fmt.Fprintf(os.Stderr, "driver: %v\n", err)
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	for _, c := range d.clients {
		close(c.reports)
	}
	d.clients = nil
}

// Client returns the client with that name. Its first command must be "connect".
func (d *Driver) Client(name string) *Client {
	d.mu.Lock()
	defer d.mu.Unlock()

	c := d.clients[name]
	if c == nil {
		c = &Client{driver: d, name: name, reports: make(chan []any, 1<<14)}
		if d.clients == nil { // the driver has exited
			close(c.reports)
		} else {
			d.clients[name] = c
		}
	}
	return c
}

// Close closes the driver's standard input, which makes it exit.
func (d *Driver) Close() error { return d.in.Close() }

// Do implements App.
func (c *Client) Do(command []any) error {
	c.driver.writing.Lock()
	defer c.driver.writing.Unlock()
	_, err := io.WriteString(c.driver.in, encode(append([]any{c.name}, command...))+"\n")
	return err
}

// Reports implements App.
func (c *Client) Reports() <-chan []any { return c.reports }
