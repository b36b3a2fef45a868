openapi: 3.1.0
info:
  title: The admin API of gamed
  version: "1"
  description: |
    Any node answers for the whole cluster. Unless noted otherwise,
    GET needs the role viewer, POST the role operator, and everything under /debug the role admin.
    A node without admin tokens requires no token, and on loopback a viewer needs none. New versions may add fields.
    A player is a name, a user id of the login service, name=NAME or user=ID. Links are followed.
    The port also serves the console at /, and Go's profiles at /debug/pprof/.
servers:
  - url: http://127.0.0.1:7303
security:
  - token: []
  - {}
paths:
  /livez:
    get:
      summary: "Liveness probe. 503 means that the process must be restarted. Needs no token."
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: object, properties: {live: {type: boolean}}}}}}
        "503": {description: Unavailable, content: {application/json: {schema: {type: object, properties: {live: {type: boolean}}}}}}
        default: {$ref: "#/components/responses/Failure"}
  /readyz:
    get:
      operationId: Ready
      summary: "Readiness probe. Returns 503, with the same body, if the node does not accept players. Needs no token."
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Readiness"}}}}
        "503": {description: Unavailable, content: {application/json: {schema: {$ref: "#/components/schemas/Readiness"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /metrics:
    get:
      summary: "Get the Prometheus metrics."
      responses:
        "200": {description: OK, content: {text/plain: {}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/members:
    get:
      operationId: Members
      summary: "List all known nodes."
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Member"}}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/table:
    get:
      operationId: Table
      summary: "Get this node's partition table."
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Table"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/locate:
    get:
      operationId: Locate
      summary: "Find the partition, owner and copies of a key. The entity need not exist."
      parameters:
        - {name: key, in: query, required: true, schema: {type: string}, description: "Such as player/ann or chat/lobby."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Location"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/rooms:
    get:
      operationId: Rooms
      summary: "List live rooms, with pagination."
      parameters:
        - {name: filter, in: query, schema: {type: string}, description: "Only names that contain this text."}
        - {name: cursor, in: query, schema: {type: string}, description: "The cursor from the previous page."}
        - {name: limit, in: query, schema: {type: integer, maximum: 1000, default: 100}, description: "Maximum number of rows."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/RoomsPage"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/entities/{id}/trace:
    get:
      operationId: Trace
      summary: "Trace the handlers of a room or player. Each data line is a TraceLine. Needs the role operator, and is logged."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "A topic, or a player's name."}
      responses:
        "200": {description: OK, content: {text/event-stream: {}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/players:
    get:
      operationId: Players
      summary: "List the players with a session, with pagination. A filter that names a player also finds one who is offline."
      parameters:
        - {name: filter, in: query, schema: {type: string}, description: "Only names that contain this text."}
        - {name: cursor, in: query, schema: {type: string}, description: "The cursor from the previous page."}
        - {name: limit, in: query, schema: {type: integer, maximum: 1000, default: 100}, description: "Maximum number of rows."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/PlayersPage"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/players/{id}:
    get:
      operationId: Player
      summary: "Get a player. One who is offline has no session."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The player's name or user id."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Player"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/players/{id}/kick:
    post:
      operationId: Kick
      summary: "End a player's session."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The player's name or user id."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/players/{id}/revoke:
    post:
      operationId: Revoke
      summary: "Revoke a player's current tokens, and close their connections on all nodes."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The player's name or user id."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/players/{id}/unrevoke:
    post:
      operationId: Unrevoke
      summary: "Undo a revocation."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The player's name or user id."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/revocations:
    get:
      operationId: Revocations
      summary: "List the players whose tokens are revoked."
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Revocation"}}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/players/{id}/erase:
    post:
      operationId: Erase
      summary: "Run OnClose in each of a player's games, and delete the player. Needs the role admin or backend."
      description: |
        Retry after a 503. An erasure that has begun continues by itself.
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The player's name or user id."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/players/{id}/ban:
    post:
      operationId: Ban
      summary: "End a player's session, and reject logins with any token. Needs the role operator or backend."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The player's name or user id."}
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Ban"}}}}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/players/{id}/unban:
    post:
      operationId: Unban
      summary: "Lift a ban. Needs the role operator or backend."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The player's name or user id."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/players/{id}/account:
    get:
      operationId: Account
      summary: "Check whether a player is linked, erased or banned. Needs the role operator or backend."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The player's name or user id."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Account"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/link:
    post:
      operationId: Link
      summary: "Link a guest to an empty account. Needs the role operator or backend."
      description: |
        Retry after a 503. 400: a token is not valid. 409: the account has state or is banned, or either has another link.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Link"}}}}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Account"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/players/{id}/state:
    get:
      operationId: PlayerState
      summary: "Get a player's stored state by topic, and any timers under the key timers. Needs the role operator."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The player's name or user id."}
        - {name: topic, in: query, schema: {type: string}, description: "Return only the state of this part."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/rooms/{id}/state:
    get:
      operationId: RoomState
      summary: "Get a room's stored state, with the first 100 rows of each table. Needs the role operator."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The topic, such as chat:lobby."}
        - {name: key, in: query, schema: {type: string}, description: "Return only the rows with this key."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/RoomState"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/deliver:
    post:
      operationId: Deliver
      summary: "Run a handler of game.OnDeliver in a player or room, exactly once for each key. Needs the role backend or admin."
      description: |
        The change is durable. The same key gets the same outcome for 14 days, from any node. After 503, or without a response, send the same
        request again. 409: the key was used for another message.
      parameters:
        - {name: Idempotency-Key, in: header, required: true, schema: {type: string, maxLength: 255}, description: "Such as the id of a payment."}
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Message"}}}}
      responses:
        "200": {description: "The message was executed.", content: {application/json: {schema: {$ref: "#/components/schemas/Outcome"}}}}
        "422": {description: "The message was rejected permanently.", content: {application/json: {schema: {$ref: "#/components/schemas/Outcome"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/ask:
    post:
      operationId: Ask
      summary: "Run a handler of game.OnAsk in a player or room, and return its reply. Needs the role backend or admin."
      description: |
        It changes nothing, so it is safe to retry. A part without state is rejected with not_found, and a panic with internal.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Message"}}}}
      responses:
        "200": {description: "The handler has replied.", content: {application/json: {schema: {$ref: "#/components/schemas/Outcome"}}}}
        "422": {description: "The request was rejected.", content: {application/json: {schema: {$ref: "#/components/schemas/Outcome"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/backup:
    get:
      operationId: Backup
      summary: "Download a backup of the cluster. If it fails midway, its last line has the reason. Needs the role backup or admin."
      responses:
        "200": {description: OK, content: {application/jsonl: {}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/rooms/{id}/close:
    post:
      operationId: CloseRoom
      summary: "End all memberships of a room."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The topic, such as chat:lobby."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/entities/{id}/release:
    post:
      operationId: Release
      summary: "Release a room's or player's handlers that were quarantined for crashing a node. 404 if there are none."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "A topic, or a player's name."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/nodes/{id}/drain:
    post:
      operationId: Drain
      summary: "Start draining a node. Its process keeps running."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The node's name."}
      responses:
        "202": {description: Accepted, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/nodes/{id}/undrain:
    post:
      operationId: Undrain
      summary: "Let a drained node take partitions and players again. 409 if it is stopping or decommissioned."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The node's name."}
      responses:
        "202": {description: Accepted, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/nodes/{id}/decommission:
    post:
      operationId: Decommission
      summary: "Start removing a node permanently, whether or not it is running. Nothing is lost. 409 for the last member."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The node's name."}
      responses:
        "202": {description: Accepted, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/nodes/{id}/loss:
    get:
      operationId: Loss
      summary: "Preview the data loss from forgetting this node now."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The node's name."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Loss"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/nodes/{id}/forget:
    post:
      operationId: Forget
      summary: "Remove a missing node by force. State that only this node had is lost, so preview the loss first."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The node's name."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/recovery:
    get:
      operationId: Recovery
      summary: "Preview a recovery. 409 while the cluster has a majority."
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Recovery"}}}}
        default: {$ref: "#/components/responses/Failure"}
    post:
      operationId: Recover
      summary: "Form a new cluster from the reachable nodes. 409 while the cluster has a majority."
      responses:
        "202": {description: Accepted, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/supervision:
    get:
      operationId: Supervision
      summary: "List the workers of all nodes, and the quarantined entities."
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Supervision"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/deadletters:
    get:
      operationId: DeadLetters
      summary: "List rejected or waiting Deliver messages, and the newest messages whose handlers failed."
      parameters:
        - {name: node, in: query, schema: {type: string}, description: "Only those of this node."}
        - {name: limit, in: query, schema: {type: integer, maximum: 1000, default: 100}, description: "Maximum number of rows."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/DeadLettersPage"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/deadletters/{id}/retry:
    post:
      operationId: RetryLetter
      summary: "Retry a dead letter."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The letter's id."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/deadletters/{id}/drop:
    post:
      operationId: DropLetter
      summary: "Delete a dead letter, or reject a waiting message. Needs the role admin."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The letter's id."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/events:
    get:
      operationId: Events
      summary: "List cluster events, oldest first."
      parameters:
        - {name: after, in: query, schema: {type: integer, default: 0}, description: "Only events with a larger seq."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Event"}}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/events/stream:
    get:
      operationId: WatchEvents
      summary: "Stream the stored events, then each new one. Each data line is an Event. Last-Event-ID overrides after."
      parameters:
        - {name: after, in: query, schema: {type: integer, default: 0}, description: "Only events with a larger seq."}
      responses:
        "200": {description: OK, content: {text/event-stream: {}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/stats:
    get:
      operationId: Stats
      summary: "Get the current statistics."
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Stats"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/stats/stream:
    get:
      operationId: WatchStats
      summary: "Stream the statistics, once a second. Each data line is a Stats."
      responses:
        "200": {description: OK, content: {text/event-stream: {}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/history:
    get:
      operationId: History
      summary: "Get key statistics of all nodes, sampled every 5 s for the last hour."
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Sample"}}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/verdict:
    get:
      operationId: Verdict
      summary: "Check the cluster's health. The level `well` means healthy."
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Verdict"}}}}
        default: {$ref: "#/components/responses/Failure"}
  /api/v1/limits:
    get:
      operationId: Limits
      summary: "List this node's limits and their usage."
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Limit"}}}}}
        default: {$ref: "#/components/responses/Failure"}
  /debug/bundle/{id}:
    get:
      operationId: Debug
      summary: "Get a node's diagnostic files for a bug report, by name."
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "The node's name."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: object, additionalProperties: {type: string, contentEncoding: base64}}}}}
        default: {$ref: "#/components/responses/Failure"}
components:
  securitySchemes:
    token: {type: http, scheme: bearer}
  responses:
    Failure:
      description: |
        400: invalid request. 401, 403: missing token or insufficient role. 404: not found. 409: conflict with the current state.
        421: the Host header is not accepted. 503: retry, or use another node.
      content: {application/json: {schema: {$ref: "#/components/schemas/Failure"}}}
  schemas:
    Readiness:
      type: object
      properties:
        ready: {type: boolean}
        reasons: {type: array, items: {type: string}, description: "why the node is not ready"}
        degraded: {type: array, items: {type: string}, description: "what is wrong although the node is ready"}
    Message:
      type: object
      required: [topic, event]
      properties:
        player: {type: string, description: "without it, the message is for the room of the topic"}
        topic: {type: string, description: "such as shop:"}
        event: {type: string, description: "the name of the game.OnDeliver or game.OnAsk"}
        payload: {description: "the handler's argument. The whole body is limited to 64 KiB"}
    Outcome:
      type: object
      properties:
        status: {type: string, description: "ok, or the error code of the rejection"}
        reason: {type: string, description: "human-readable reason for a rejection"}
        reply: {description: "what a game.OnAsk has returned"}
    Account:
      type: object
      properties:
        player: {type: string, description: "the name that games see. For a linked account it is the guest's"}
        account: {type: string, description: "the account that is linked to the player"}
        status: {type: string, description: "active, linking, erasing or erased"}
        erased_at: {type: string, format: date-time, description: "tokens that were issued up to then are rejected"}
        ban: {$ref: "#/components/schemas/Ban"}
    Ban:
      type: object
      required: [reason]
      properties:
        reason: {type: string, description: "the player sees it; 1 to 200 bytes"}
        until: {type: string, format: date-time, description: "without it, the ban does not expire"}
    Link:
      type: object
      required: [guest, account]
      properties:
        guest: {type: string, description: "the guest's token. Without authentication, the name"}
        account: {type: string, description: "the account's token. Without authentication, the name"}
    Revocation:
      type: object
      properties:
        player: {type: string}
        time: {type: string, format: date-time}
    RoomState:
      type: object
      properties:
        state: {description: "the game decides its shape"}
        tables:
          type: object
          description: "tables and boards, by name. Names that begin with a dot belong to the server"
          additionalProperties: {$ref: "#/components/schemas/StoredTable"}
        timers: {type: array, items: {$ref: "#/components/schemas/Timer"}}
    Timer:
      type: object
      properties:
        topic: {type: string, description: "only for a player part"}
        kind: {type: string, description: "After, AfterPlay, ExpireAfter, SetTickInterval or Close"}
        name: {type: string}
        due: {type: string, format: date-time}
    StoredTable:
      type: object
      properties:
        len: {type: integer, description: "total number of rows"}
        rows: {type: array, items: {$ref: "#/components/schemas/Row"}}
    Row:
      type: object
      properties:
        rank: {type: integer}
        key: {type: string}
        score: {type: integer}
        value: {description: "the game decides its shape"}
    Member:
      type: object
      properties:
        node: {type: string}
        boot: {type: string, description: "differs after each start of the node; hexadecimal"}
        state: {type: string, description: "alive, suspect, draining, dead"}
        role: {type: string, description: "leader, voter or learner; \"\": the table does not list it"}
        zone: {type: string}
        addr: {type: string, description: "where players connect to it"}
        rtt_ms: {type: number}
        partitions: {type: integer, description: "number of partitions that it owns"}
        players: {type: integer, description: "number of sessions that it owns"}
        version: {type: string}
        detours: {type: array, items: {type: string}, description: "its links that take a detour, each as \"PEER via NODE\""}
        error: {type: string, description: "the node did not respond, so its statistics are unknown"}
        holds: {type: integer, description: "number of partitions of which it is the owner or a copy"}
        absence: {type: string, enum: [drained, stopping, leaving, decommissioned],
          description: "why it is assigned no partitions; remains set after the process exits"}
        empty: {type: boolean, description: "it drains, has handed everything over, and has no connections"}
        ailing: {type: boolean, description: "the node is unhealthy: it hands off its partitions, because it is or was slow"}
        slow: {type: string, description: "the evidence, while it is much slower than the other nodes"}
        left_out: {type: boolean, description: "the table lists it as silent; its process may still answer, for example when its disk hangs"}
        asked: {type: boolean, description: "this node served the request"}
        memory: {type: integer, description: "bytes that the process needs"}
        memory_capacity: {type: integer, description: "its limit in bytes, or else the machine's memory"}
        settings: {type: object, additionalProperties: {type: string}, description: "settings that should be equal on all nodes"}
        findings: {type: array, items: {$ref: "#/components/schemas/Finding"}, description: "problems that only this node can see"}
        rooms: {type: array, items: {$ref: "#/components/schemas/Room"}, description: "at most five: those with a delayed count, then the largest"}
    Table:
      type: object
      properties:
        cluster: {type: string, description: "its id; hexadecimal"}
        term: {type: integer}
        hash: {type: string, description: "hexadecimal; equal tables have equal hashes"}
        full: {type: boolean, description: "every partition with an owner is on the nodes that should have it, so no move follows"}
        partitions: {type: array, items: {$ref: "#/components/schemas/Partition"}}
    Location:
      type: object
      properties:
        partition: {type: integer}
        owner: {type: string}
        copies: {type: array, items: {type: string}}
        term: {type: integer}
    TraceLine:
      type: object
      properties:
        time: {type: string, format: date-time}
        node: {type: string}
        topic: {type: string}
        player: {type: string}
        from: {type: string, description: "the sender of a Deliver: a topic, after the player's name if it is a player part"}
        handler: {type: string, description: "missing in a remark about the trace itself"}
        duration_ms: {type: number}
        result: {type: string, description: "a code, forwarded or deferred"}
        text: {type: string, description: "the reason for a rejection, or a remark"}
        lost: {type: integer, description: "number of lines dropped here"}
    RoomRow:
      type: object
      properties:
        topic: {type: string}
        owner: {type: string}
        members: {type: integer}
        state_bytes: {type: integer}
    RoomsPage:
      type: object
      properties:
        rooms: {type: array, items: {$ref: "#/components/schemas/RoomRow"}}
        cursor: {type: string, description: "for the next page; empty on the last one"}
        errors: {type: array, items: {type: string}, description: "nodes that did not respond; their rooms are missing"}
    PlayersPage:
      type: object
      properties:
        players: {type: array, items: {$ref: "#/components/schemas/PlayerRow"}}
        cursor: {type: string, description: "for the next page; \"\" on the last one"}
        errors: {type: array, items: {type: string}, description: "nodes that did not respond; their players are missing"}
    Player:
      type: object
      properties:
        player: {type: string}
        owner: {type: string}
        copies: {type: array, items: {type: string}}
        gateway: {type: string}
        session: {type: string, description: "the first 6 characters of its ID"}
        mailbox: {type: integer, description: "number of messages queued for the player's worker"}
        refs: {type: array, items: {type: integer}, description: "refs of the calls that were answered last"}
        commands: {type: array, items: {type: string},
          description: "the last calls on this owner that changed something or went to a room, as \"#7 bank: deposit\""}
        topics: {type: array, items: {type: string}}
    Done:
      type: object
      properties:
        action: {type: string}
        target: {type: string, description: "the node, player or topic"}
    Loss:
      type: object
      properties:
        node: {type: string}
        empty: {type: integer, description: "partitions that would begin empty"}
        older: {type: integer, description: "partitions that would go back to an older state"}
        waiting: {type: integer, description: "partitions whose other holders are all missing too"}
        text: {type: string, description: "human-readable summary"}
    Recovery:
      type: object
      properties:
        staying: {type: array, items: {type: string}}
        given_up: {type: array, items: {type: string}}
        orphans: {type: integer, description: "partitions that none of the staying nodes holds"}
        loss: {type: string, description: "human-readable summary of the possible loss"}
    Supervision:
      type: object
      properties:
        nodes: {type: array, items: {$ref: "#/components/schemas/SupervisedNode"}}
    DeadLettersPage:
      type: object
      properties:
        dead_letters: {type: array, items: {$ref: "#/components/schemas/DeadLetter"}}
        total: {type: integer, description: "count over all nodes that responded, since their processes started"}
        errors: {type: array, items: {type: string}}
    Event:
      type: object
      properties:
        seq: {type: integer, description: "starts at 1 and has no gaps while the process runs"}
        time: {type: string, format: date-time}
        kind:
          type: string
          description: |
            For example member_joined or table_installed. ailing: an unhealthy (slow) node loses its partitions, or gets them
            back; only the leader has this event. repaired: this node has taken entities from the files of others.
        node: {type: string, description: "the node that the event is about"}
        text: {type: string}
    Stats:
      type: object
      properties:
        time: {type: string, format: date-time}
        node: {type: string}
        term: {type: integer}
        degraded: {type: boolean}
        connections: {type: integer, description: "players' connections to this node"}
        sessions: {type: integer, description: "sessions that this node owns"}
        entities: {type: integer, description: "entities in this node's memory"}
        calls: {type: integer, description: "counter: calls and casts received from players' connections"}
        pushes: {type: integer, description: "counter: pushes written to players' connections"}
        forwarded: {type: integer, description: "counter: messages sent to other nodes"}
        failed: {type: integer, description: "counter: calls answered with a code other than ok"}
        nodes: {type: array, items: {$ref: "#/components/schemas/NodeStats"},
          description: "all known nodes, with their last reported statistics"}
    Sample:
      type: object
      properties:
        time: {type: string, format: date-time}
        nodes: {type: array, items: {$ref: "#/components/schemas/SampleNode"}}
    Verdict:
      type: object
      properties:
        level: {type: string, enum: [well, warning, critical]}
        title: {type: string}
        nodes: {type: integer, description: "number of nodes that can be reached"}
        survives: {type: string, description: "which node leads, and which further failures the cluster tolerates"}
        findings: {type: array, items: {$ref: "#/components/schemas/Finding"}, description: "most severe first"}
        notes: {type: array, items: {$ref: "#/components/schemas/Finding"}, description: "informational; they do not change the level"}
        rooms: {type: array, items: {$ref: "#/components/schemas/Room"}, description: "at most five: those with a delayed count, then the largest"}
    Room:
      type: object
      description: a room with 100 members or more or with islands, or one whose count has to be repeated
      properties:
        topic: {type: string}
        node: {type: string}
        members: {type: integer}
        waiting_seconds: {type: integer}
        waits_for: {type: string, description: "nodes, partitions without an owner, branches or islands"}
        islands: {type: array, items: {$ref: "#/components/schemas/Island"}}
    Island:
      type: object
      description: a cluster that plays in a room of this one
      properties:
        name: {type: string}
        players: {type: integer}
        delay_ms: {type: integer, description: "delay of its last sum"}
        connected: {type: boolean}
        counted: {type: boolean}
    Limit:
      type: object
      properties:
        name: {type: string}
        limit: {type: integer}
        used: {type: integer}
        by: {type: string}
        refusing: {type: string, description: "what to do, if this limit has rejected a connection in the last minute"}
    Failure:
      type: object
      properties:
        error: {type: string}
        hint: {type: string}
    Finding:
      type: object
      properties:
        level: {type: string, enum: [note, warning, critical]}
        kind: {type: string, enum: [certificates, disk, memory, panics, settings], description: "for gamed check --ignore; usually absent"}
        text: {type: string}
        todo: {type: string}
    Partition:
      type: object
      properties:
        owner: {type: string, description: "\"\" if no node owns it"}
        copies: {type: array, items: {type: string}, description: "nodes beside the owner that have every acknowledged change"}
        filling: {type: array, items: {type: string}, description: "nodes that are receiving the state"}
        term: {type: integer, description: "fencing token"}
    PlayerRow:
      type: object
      properties:
        player: {type: string}
        offline: {type: boolean, description: "the player has no session"}
        owner: {type: string}
        gateway: {type: string, description: "the node that the player is connected to; \"\" if there is no connection"}
        topics: {type: integer}
    SupervisedNode:
      type: object
      properties:
        node: {type: string}
        dispatch: {type: string}
        entities: {type: integer}
        dead_letters: {type: integer, description: "since the process started"}
        quarantines: {type: integer, description: "since the process started"}
        workers: {type: array, items: {$ref: "#/components/schemas/SupervisedWorker"},
          description: "with --dispatch per-player, only the workers that are not fine"}
        quarantined: {type: array, items: {$ref: "#/components/schemas/QuarantinedEntity"}}
        error: {type: string, description: "the node did not respond"}
    DeadLetter:
      type: object
      properties:
        id: {type: string, description: "only for a message of Deliver, which its sender keeps"}
        waiting: {type: boolean, description: "it waits for another version of a game"}
        time: {type: string, format: date-time}
        node: {type: string}
        key: {type: string}
        what: {type: string}
        bytes: {type: integer, description: "size of the payload"}
        cause: {type: string}
        stack: {type: string, description: "only for the newest letters of each node"}
        quarantined: {type: string, format: date-time, description: "end of the quarantine that the entity got for this panic"}
    NodeStats:
      type: object
      properties:
        node: {type: string}
        state: {type: string}
        version: {type: string}
        rtt_ms: {type: number}
        partitions: {type: integer}
        connections: {type: integer}
        sessions: {type: integer}
        calls: {type: integer, description: "counter"}
        pushes: {type: integer, description: "counter"}
        failed: {type: integer, description: "counter"}
        memory: {type: integer, description: "bytes of memory that the process needs"}
        latency_ms: {type: number, description: "99th percentile of the time until a worker handled a message, over the last minute"}
        links: {type: array, items: {type: string}, description: "nodes that it is connected to"}
        error: {type: string, description: "the node did not respond, so its statistics are unknown"}
    SampleNode:
      type: object
      properties:
        node: {type: string}
        messages: {type: number}
        failing: {type: number}
        sessions: {type: integer}
        latency_ms: {type: number}
    SupervisedWorker:
      type: object
      properties:
        worker: {type: string}
        state: {type: string,
          description: "fine, slow (one message takes 100 ms or more), stuck (1 s), blocked (10 s), or resting (it has died too often)"}
        entities: {type: integer}
        mailbox: {type: integer, description: "number of queued messages"}
        restarts: {type: integer}
        key: {type: string, description: "the entity whose message is slow"}
        what: {type: string, description: "kind, topic and event of that message"}
        running_ms: {type: integer, description: "how long it has taken so far"}
    QuarantinedEntity:
      type: object
      properties:
        key: {type: string}
        left_ms: {type: integer}
