package admin

import (
	"encoding/json"
	"net/http"
)

// This file declares the operations of the admin API. Package ops implements them, apart from those in builtinHandlers.

const (
	playerTarget = "The player's name or user id."
	roomTarget   = "The topic, such as chat:lobby."
	entityTarget = "A topic, or a player's name."
	nodeTarget   = "The node's name."
	letterTarget = "The letter's id."
)

// Operations on players.
var (
	ListPlayers = newOperation[ListQuery, PlayersPage](Spec{
		ID: "Players", Route: "GET /api/v1/players", Roles: []Role{Viewer},
		Summary:     "List the players with a session, with pagination",
		Description: "A filter that names a player also finds one who is offline.",
	})
	GetPlayer = newOperation[string, Player](Spec{
		ID: "Player", Route: "GET /api/v1/players/{id}", Target: playerTarget, Roles: []Role{Viewer},
		Summary:     "Get a player",
		Description: "One who is offline has no session.",
	})
	GetAccount = newOperation[string, Account](Spec{
		ID: "Account", Route: "GET /api/v1/players/{id}/account", Target: playerTarget, Roles: []Role{Operator, Backend}, Audit: "account",
		Summary: "Check whether a player is linked, erased or banned",
	})
	GetPlayerState = newOperation[PlayerStateQuery, json.RawMessage](Spec{
		ID: "PlayerState", Route: "GET /api/v1/players/{id}/state", Target: playerTarget, Roles: []Role{Operator}, Audit: "state",
		Summary: "Get a player's stored state by topic, and any timers under the key timers",
	})
	KickPlayer = newAction[string](Spec{
		ID: "Kick", Route: "POST /api/v1/players/{id}/kick", Target: playerTarget, Roles: []Role{Operator}, Audit: "kick",
		Commands:    []string{"player kick PLAYER"},
		Outcome:     "The session of %s has ended.",
		Summary:     "End a player's session",
		Description: "The player leaves all topics, and the socket gets GOAWAY kicked. The player can log in again.",
	})
	BanPlayer = newAction[BanRequest](Spec{
		ID: "Ban", Route: "POST /api/v1/players/{id}/ban", Target: playerTarget, Roles: []Role{Operator, Backend}, Audit: "ban",
		Summary: "End a player's session, and reject logins with any token",
	})
	UnbanPlayer = newAction[string](Spec{
		ID: "Unban", Route: "POST /api/v1/players/{id}/unban", Target: playerTarget, Roles: []Role{Operator, Backend}, Audit: "unban",
		Summary: "Lift a ban",
	})
	RevokeTokens = newAction[string](Spec{
		ID: "Revoke", Route: "POST /api/v1/players/{id}/revoke", Target: playerTarget, Roles: []Role{Operator}, Audit: "revoke",
		Summary: "Revoke a player's current tokens, and close their connections on all nodes",
	})
	UnrevokeTokens = newAction[string](Spec{
		ID: "Unrevoke", Route: "POST /api/v1/players/{id}/unrevoke", Target: playerTarget, Roles: []Role{Operator}, Audit: "unrevoke",
		Summary: "Undo a revocation",
	})
	ListRevocations = newOperation[None, []Revocation](Spec{
		ID: "Revocations", Route: "GET /api/v1/revocations", Roles: []Role{Viewer},
		Summary: "List the players whose tokens are revoked",
	})
	LinkGuest = newOperation[LinkRequest, Account](Spec{
		ID: "Link", Route: "POST /api/v1/link", Roles: []Role{Operator, Backend}, Audit: "link",
		Summary:     "Link a guest to an empty account",
		Description: "Retry after a 503. 400: a token is not valid. 409: the account has state or is banned, or either has another link.",
	})
	ErasePlayer = newAction[string](Spec{
		ID: "Erase", Route: "POST /api/v1/players/{id}/erase", Target: playerTarget, Roles: []Role{Admin, Backend}, Audit: "erase",
		Commands: []string{"player erase PLAYER"},
		Outcome:  "%s is erased.",
		Summary:  "Delete a player permanently",
		Description: `Ends the player's session, waits for open transfers, runs OnClose in each game, and deletes the state from memory,
copies and store. Messages to the player then get not_found, and only a token that is issued later can log in. A ban stays.
Backups do not change. An erasure that has begun continues after a timeout (503): retry, or see gamed player show.`,
	})
)

// Operations on rooms, or on both rooms and players.
var (
	ListRooms = newOperation[ListQuery, RoomsPage](Spec{
		ID: "Rooms", Route: "GET /api/v1/rooms", Roles: []Role{Viewer},
		Summary: "List live rooms, with pagination",
	})
	GetRoomState = newOperation[RoomStateQuery, RoomState](Spec{
		ID: "RoomState", Route: "GET /api/v1/rooms/{id}/state", Target: roomTarget, Roles: []Role{Operator}, Audit: "state",
		Summary: "Get a room's stored state, with the first 100 rows of each table",
	})
	CloseRoom = newAction[string](Spec{
		ID: "CloseRoom", Route: "POST /api/v1/rooms/{id}/close", Target: roomTarget, Roles: []Role{Operator}, Audit: "close",
		Commands:    []string{"room close TOPIC"},
		Outcome:     "%s is closed.",
		Summary:     "Close a room",
		Description: "Its members leave it. Its state and timers stay, so this does not end a show: use the host's page for that.",
	})
	Trace = newStream[string, TraceLine](Spec{
		ID: "Trace", Route: "GET /api/v1/entities/{id}/trace", Target: entityTarget, Roles: []Role{Operator}, Audit: "trace",
		Summary: "Trace the handlers of a room or player",
	})
	Release = newAction[string](Spec{
		ID: "Release", Route: "POST /api/v1/entities/{id}/release", Target: entityTarget, Roles: []Role{Operator}, Audit: "release",
		Commands: []string{"player release PLAYER", "room release TOPIC"},
		Outcome:  "%s is released from quarantine.",
		Summary:  "Let a quarantined handler run again",
		Description: `A handler that has killed a node is quarantined, and gamed check names it. A new build releases it automatically, as
soon as all nodes run that build and none is missing. Release it by hand if the cause was outside the code, such as too little memory.

If the cause is still there, another node dies. So release one room or player at a time, and run gamed check in between.
It fails with "not found" (404) if no handler is quarantined.`,
	})
	Deliver = newOperation[DeliverRequest, Outcome](Spec{
		ID: "Deliver", Route: "POST /api/v1/deliver",
		Roles: []Role{Backend}, Audit: "deliver", RejectStatus: http.StatusUnprocessableEntity,
		Summary: "Run a handler of game.OnDeliver in a player or room, exactly once for each key",
		Description: `The change is durable. The same key gets the same outcome for 14 days, from any node. After 503, or without a
response, send the same request again. 409: the key was used for another message. 422: the message was rejected
permanently.`,
	})
	Ask = newOperation[AskRequest, Outcome](Spec{
		ID: "Ask", Route: "POST /api/v1/ask",
		Roles: []Role{Backend}, Audit: "ask", IsReadOnly: true, RejectStatus: http.StatusUnprocessableEntity,
		Summary: "Run a handler of game.OnAsk in a player or room, and return its reply",
		Description: `It changes nothing, so it is safe to retry. A part without state is rejected with not_found, and a panic with
internal.`,
	})
)

// Operations on nodes.
var (
	GetLiveness = newOperation[None, Liveness](Spec{
		ID: "Live", Route: "GET /livez", RejectStatus: http.StatusServiceUnavailable,
		Summary:     "Liveness probe",
		Description: "503 means that the process must be restarted.",
	})
	GetReadiness = newOperation[None, Readiness](Spec{
		ID: "Ready", Route: "GET /readyz", RejectStatus: http.StatusServiceUnavailable,
		Summary:     "Readiness probe",
		Description: "Returns 503, with the same body, if the node does not accept players.",
	})
	GetMetrics = declare[None, None](Spec{
		ID: "Metrics", Route: "GET /metrics", Roles: []Role{Viewer}, MediaType: "text/plain",
		Summary: "Get the Prometheus metrics",
	})
	ListMembers = newOperation[None, []Member](Spec{
		ID: "Members", Route: "GET /api/v1/members", Roles: []Role{Viewer},
		Summary: "List all known nodes",
	})
	ListLimits = newOperation[None, []Limit](Spec{
		ID: "Limits", Route: "GET /api/v1/limits", Roles: []Role{Viewer},
		Summary: "List this node's limits and their usage",
	})
	GetSupervision = newOperation[None, Supervision](Spec{
		ID: "Supervision", Route: "GET /api/v1/supervision", Roles: []Role{Viewer},
		Summary: "List the workers of all nodes, and the quarantined entities",
	})
	GetDebugFiles = newOperation[string, map[string][]byte](Spec{
		ID: "Debug", Route: "GET /debug/bundle/{id}", Target: nodeTarget, Roles: []Role{Admin},
		Summary: "Get a node's diagnostic files for a bug report, by name",
	})
	DrainNode = newAction[string](Spec{
		ID: "Drain", Route: "POST /api/v1/nodes/{id}/drain", Target: nodeTarget,
		Roles: []Role{Operator}, Audit: "drain", Status: http.StatusAccepted,
		Summary:     "Start draining a node",
		Description: "Its process keeps running.",
	})
	UndrainNode = newAction[string](Spec{
		ID: "Undrain", Route: "POST /api/v1/nodes/{id}/undrain", Target: nodeTarget,
		Roles: []Role{Operator}, Audit: "undrain", Status: http.StatusAccepted,
		Summary:     "Let a drained node take partitions and players again",
		Description: "409 if it is stopping or decommissioned.",
	})
	DecommissionNode = newAction[string](Spec{
		ID: "Decommission", Route: "POST /api/v1/nodes/{id}/decommission", Target: nodeTarget,
		Roles: []Role{Operator}, Audit: "decommission", Status: http.StatusAccepted,
		Summary:     "Start removing a node permanently, whether or not it is running",
		Description: "Nothing is lost. 409 for the last member.",
	})
	GetLoss = newOperation[string, Loss](Spec{
		ID: "Loss", Route: "GET /api/v1/nodes/{id}/loss", Target: nodeTarget, Roles: []Role{Viewer},
		Summary: "Preview the data loss from forgetting this node now",
	})
	ForgetNode = newAction[string](Spec{
		ID: "Forget", Route: "POST /api/v1/nodes/{id}/forget", Target: nodeTarget, Roles: []Role{Operator}, Audit: "forget",
		Summary:     "Remove a missing node by force",
		Description: "State that only this node had is lost, so preview the loss first.",
	})
)

// Operations on the cluster.
var (
	GetVerdict = newOperation[None, Verdict](Spec{
		ID: "Verdict", Route: "GET /api/v1/verdict", Roles: []Role{Viewer},
		Summary:     "Check the cluster's health",
		Description: `The level "well" means healthy.`,
	})
	GetTable = newOperation[None, Table](Spec{
		ID: "Table", Route: "GET /api/v1/table", Roles: []Role{Viewer},
		Summary: "Get this node's partition table",
	})
	Locate = newOperation[LocateQuery, Location](Spec{
		ID: "Locate", Route: "GET /api/v1/locate", Roles: []Role{Viewer},
		Summary:     "Find the partition, owner and copies of a key",
		Description: "The entity need not exist.",
	})
	ListEvents = newOperation[EventsQuery, []Event](Spec{
		ID: "Events", Route: "GET /api/v1/events", Roles: []Role{Viewer},
		Summary: "List cluster events, oldest first",
	})
	StreamEvents = newStream[EventsQuery, Event](Spec{
		ID: "WatchEvents", Route: "GET /api/v1/events/stream", Roles: []Role{Viewer},
		Summary:     "Stream the stored events, then each new one",
		Description: "Last-Event-ID overrides after.",
	})
	GetStats = newOperation[None, Stats](Spec{
		ID: "Stats", Route: "GET /api/v1/stats", Roles: []Role{Viewer},
		Summary: "Get the current statistics",
	})
	StreamStats = newStream[None, Stats](Spec{
		ID: "WatchStats", Route: "GET /api/v1/stats/stream", Roles: []Role{Viewer},
		Summary: "Stream the statistics, once a second",
	})
	GetHistory = newOperation[None, []Sample](Spec{
		ID: "History", Route: "GET /api/v1/history", Roles: []Role{Viewer},
		Summary: "Get key statistics of all nodes, sampled every 5 s for the last hour",
	})
	ListDeadLetters = newOperation[DeadLettersQuery, DeadLettersPage](Spec{
		ID: "DeadLetters", Route: "GET /api/v1/deadletters", Roles: []Role{Viewer},
		Summary: "List rejected or waiting Deliver messages, and the newest messages whose handlers failed",
	})
	RetryLetter = newAction[string](Spec{
		ID: "RetryLetter", Route: "POST /api/v1/deadletters/{id}/retry", Target: letterTarget, Roles: []Role{Operator}, Audit: "retry",
		Commands:    []string{"cluster deadletters retry ID"},
		Outcome:     "Dead letter %s is being retried.",
		Summary:     "Retry a dead letter",
		Description: "If the receiver rejects it again, it is listed with a new id.",
	})
	DropLetter = newAction[string](Spec{
		ID: "DropLetter", Route: "POST /api/v1/deadletters/{id}/drop", Target: letterTarget, Roles: []Role{Admin}, Audit: "drop",
		Commands: []string{"cluster deadletters drop ID"},
		Outcome:  "Dead letter %s is dropped.",
		Summary:  "Delete a dead letter",
		Description: `Deletes a dead letter permanently. If it carries a payment, that money is lost.
A message that waits for an upgrade is rejected instead: it returns to its sender's handler, or becomes a dead letter.`,
	})
	GetBackup = declare[None, None](Spec{
		ID: "Backup", Route: "GET /api/v1/backup", Roles: []Role{Backup}, Audit: "backup", MediaType: "application/jsonl",
		Summary:     "Download a backup of the cluster",
		Description: "If it fails midway, its last line has the reason.",
	})
	GetRecovery = newOperation[None, Recovery](Spec{
		ID: "Recovery", Route: "GET /api/v1/recovery", Roles: []Role{Viewer},
		Summary:     "Preview a recovery",
		Description: "409 while the cluster has a majority.",
	})
	Recover = newAction[None](Spec{
		ID: "Recover", Route: "POST /api/v1/recovery", Roles: []Role{Operator}, Audit: "recover", Status: http.StatusAccepted,
		Summary:     "Form a new cluster from the reachable nodes",
		Description: "409 while the cluster has a majority.",
	})
)

// ListQuery chooses a page of the list of players or rooms.
type ListQuery struct {
	Filter string `query:"filter" doc:"Only names that contain this text."`
	Cursor string `query:"cursor" doc:"The cursor from the previous page."`
	Limit  int    `query:"limit" default:"100" min:"1" max:"1000" doc:"Maximum number of rows."`
}

// PlayerStateQuery is the request of [GetPlayerState].
type PlayerStateQuery struct {
	Player string `path:"id"`
	Topic  string `query:"topic" doc:"Return only the state of this part."`
}

// RoomStateQuery is the request of [GetRoomState].
type RoomStateQuery struct {
	Topic string `path:"id"`
	Key   string `query:"key" doc:"Return only the rows with this key."`
}

// LocateQuery is the request of [Locate].
type LocateQuery struct {
	Key string `query:"key" required:"true" doc:"A key such as player/ann or chat/lobby."`
}

// EventsQuery is the request of [ListEvents] and [StreamEvents].
type EventsQuery struct {
	After uint64 `query:"after" default:"0" doc:"Only events with a larger seq."`
}

// DeadLettersQuery is the request of [ListDeadLetters].
type DeadLettersQuery struct {
	Node  string `query:"node" doc:"Only those of this node."`
	Limit int    `query:"limit" default:"100" min:"1" max:"1000" doc:"Maximum number of rows."`
}
