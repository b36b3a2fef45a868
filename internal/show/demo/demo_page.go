package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"time"

	"gamed/internal/node"
)

// startPageServer serves the pages of the games on a free port of this machine until ctx ends, and returns its address. It has its own
// server, because visitors kill the nodes.
func (d *demo) startPageServer(ctx context.Context) (url string, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("serve the quiz page: %w", err)
	}

	mux := http.NewServeMux()
	mux.Handle("GET /{$}", http.RedirectHandler("/trivia/?show="+d.showName(), http.StatusFound))
	mux.Handle("GET /qr.png", d.env.Routes["GET /qr.png"])
	node.MountPages(mux, d.env.Games, false)
	mux.HandleFunc("GET /config.json", d.handlePageConfig)
	mux.HandleFunc("POST /kill", d.handleKillRequest)
	mux.HandleFunc("POST /command", d.handleCommandRequest)

	// Any web page can send a POST to this address. Without this protection, pages of other sites could kill nodes.
	// The check of the host name stops pages that point a name of their own at this machine (DNS rebinding).
	local := http.NewServeMux()
	local.Handle("127.0.0.1/", mux)
	local.Handle("localhost/", mux)
	server := &http.Server{Handler: http.NewCrossOriginProtection().Handler(local), ReadHeaderTimeout: 5 * time.Second}
	go func() { _ = server.Serve(l) }()
	context.AfterFunc(ctx, func() { _ = server.Close() })
	return "http://" + l.Addr().String() + "/", nil
}

// handlePageConfig tells the page where to connect, and to show the button that pulls a node's plug.
func (d *demo) handlePageConfig(w http.ResponseWriter, _ *http.Request) {
	var nodes []string
	for _, addr := range d.playerAddrs(0) {
		nodes = append(nodes, "ws://"+addr)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(map[string]any{"nodes": nodes, "demo": true})
}

// handleKillRequest pulls the plug of a node for a while.
func (d *demo) handleKillRequest(w http.ResponseWriter, r *http.Request) {
	for _, n := range d.runningNodes() {
		if n.addrs.Node != r.FormValue("node") {
			continue
		}
		select {
		case d.unplugRequests <- n:
			w.WriteHeader(http.StatusAccepted)
		default:
			http.Error(w, "One node at a time: the last command is not finished.", http.StatusConflict)
		}
		return
	}
	http.Error(w, "This node is gone already.", http.StatusNotFound)
}

// handleCommandRequest passes a command line to the demo's prompt, as if it were typed there. gamed load injects its faults this way. The
// response is sent when the prompt has taken the line, and lists the nodes that run at that moment.
func (d *demo) handleCommandRequest(w http.ResponseWriter, r *http.Request) {
	line := r.FormValue("line")
	d.mu.Lock()
	_, err := parseDemoCommand(line, len(d.nodes))
	d.mu.Unlock()

	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	select {
	case d.loadToolCommands <- line:
	case <-r.Context().Done():
		return
	}

	var names, addrs []string
	for _, n := range d.runningNodes() {
		names = append(names, n.addrs.Node)
		addrs = append(addrs, n.addrs.Players)
	}

	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(map[string]any{"names": names, "addrs": addrs, "whole": d.isClusterConverged()})
}
