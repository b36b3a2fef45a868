package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster/netlab"
)

// ErrConnect means that no node could be reached.
var ErrConnect = errors.New("cannot connect")

// Compose is a cluster in the containers of a docker-compose project on this machine, such as that of compose.yaml. It is a [Target]. A
// network partition needs root, nsenter and nft; everything else needs only the docker command. It is not safe for concurrent use.
type Compose struct {
	Addrs []string // players' addresses

	ids     map[string]string // containers by service
	down    map[string]string // by service that does not run: the docker command that brings it back
	isSplit bool
}

// notInProjectName matches what Compose drops from the lower-case name of a directory to name its project.
var notInProjectName = regexp.MustCompile(`[^a-z0-9_-]`)

// FindCompose finds the running nodes of a project: its containers with the label gamed.role=node. Players connect to the
// containers that publish port 7300. If either is missing, the error is [ErrConnect].
func FindCompose(ctx context.Context, project string) (*Compose, error) {
	project = notInProjectName.ReplaceAllString(strings.ToLower(project), "")
	list, err := commandOutput(ctx, "docker", "ps", "--filter", "label=com.docker.compose.project="+project,
		"--filter", "label=com.docker.compose.oneoff=False",
		"--format", `{{.Label "com.docker.compose.service"}} {{.ID}} role={{.Label "gamed.role"}} {{.Ports}}`)
	if err != nil {
		return nil, fmt.Errorf("%w to Docker: %w", ErrConnect, err)
	}

	c := &Compose{ids: map[string]string{}, down: map[string]string{}}
	for _, line := range slices.Sorted(strings.Lines(list)) {
		if words := strings.Fields(line); len(words) > 2 && words[2] == "role=node" {
			c.ids[words[0]] = words[1]
		}
		if before, _, found := strings.Cut(line, "->7300/tcp"); found {
			words := strings.Fields(before)
			c.Addrs = append(c.Addrs, words[len(words)-1])
		}
	}

	if len(c.ids) == 0 || len(c.Addrs) == 0 {
		return nil, fmt.Errorf("%w to the compose project %q: it is not running; a project is named after its directory", ErrConnect, project)
	}
	return c, nil
}

// commandOutput runs a command and returns what it printed.
func commandOutput(ctx context.Context, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, text)
	}
	return text, nil
}

// Names returns the services, sorted.
func (c *Compose) Names() []string { return slices.Sorted(maps.Keys(c.ids)) }

// dockerCommands maps each fault to the command that injects it, and the one that reverts it.
var dockerCommands = map[string][2]string{
	"kill": {"kill", "start"}, "drain": {"stop", "start"}, "stop": {"pause", "unpause"}, "start": {"start"}, "continue": {"unpause"},
}

func (c *Compose) applyFault(ctx context.Context, s faultStep) error {
	command, found := dockerCommands[s.action]
	if !found {
		return c.splitNetwork(ctx, s.groups)
	}
	c.down[s.node] = command[1]

	var err error
	wait.Within(ctx, freezeTimeout, func() bool {
		_, err = commandOutput(ctx, "docker", command[0], c.ids[s.node])
		return err == nil || !strings.Contains(err.Error(), "unable to freeze")
	})
	return err
}

// freezeTimeout is how long docker pause is tried. With cgroup v1 on a busy machine runc may give up, and expects its caller to retry.
const freezeTimeout = 30 * time.Second

// splitNetwork makes each container drop the packets of the other groups; without groups it heals. `docker network disconnect` would cut
// the players off too, and could not leave two nodes together.
func (c *Compose) splitNetwork(ctx context.Context, groups [][]string) error {
	c.isSplit = c.isSplit || len(groups) > 0
	pids := map[string]string{}
	ips := map[string]string{}
	for name, id := range c.ids {
		text, err := commandOutput(ctx, "docker", "inspect", "--format",
			"{{.State.Pid}} {{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}", id)
		if err != nil {
			return err
		}
		if words := strings.Fields(text); len(words) > 1 && words[0] != "0" {
			pids[name] = words[0]
			ips[name] = words[1]
		}
	}

	rules := map[string]string{}
	for _, cut := range netlab.Split(groups...) {
		if ip := ips[cut.From]; ip != "" {
			rules[cut.To] += "; add rule ip gamedload input ip saddr " + ip + " drop"
		}
	}

	for name, pid := range pids {
		script := "add table ip gamedload; delete table ip gamedload"
		if rules[name] != "" {
			script += "; add table ip gamedload; add chain ip gamedload input { type filter hook input priority 0; }" + rules[name]
		}
		if _, err := commandOutput(ctx, "nsenter", "--target", pid, "--net", "nft", script); err != nil {
			return fmt.Errorf("a split of containers needs root, nsenter and nft: %w", err)
		}
	}

	c.isSplit = len(groups) > 0
	return nil
}

// AwaitHealthy waits until every running node is healthy. If all nodes run, `gamed check` must have no finding either.
func (c *Compose) AwaitHealthy(ctx context.Context, limit time.Duration) error {
	running := slices.DeleteFunc(c.Names(), func(name string) bool { return c.down[name] != "" })
	return wait.Poll(ctx, limit, func() error {
		for _, name := range running {
			if _, err := commandOutput(ctx, "docker", "exec", c.ids[name], "/gamed", "health"); err != nil {
				return err
			}
		}
		if len(running) < len(c.ids) {
			return nil
		}
		_, err := commandOutput(ctx, "docker", "exec", c.ids[running[0]], "/gamed", "check")
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() != 1 {
			return nil // a secured cluster wants an operator's token for this
		}
		return err
	})
}

// Close reverts the faults that are still active, so that an interrupted test leaves a working cluster.
func (c *Compose) Close() (err error) {
	if c.isSplit {
		err = c.splitNetwork(context.Background(), nil)
	}
	for name, command := range c.down {
		if command != "" {
			_, failed := commandOutput(context.Background(), "docker", command, c.ids[name])
			err = errors.Join(err, failed)
		}
	}
	return err
}
