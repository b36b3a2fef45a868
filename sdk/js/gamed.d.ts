/** The payload of a reply or event. The built-in games use maps. An integer beyond ±2⁵³ is a BigInt. */
export type Payload = any;

export interface Options {
  /** The player's name, on a server without authentication. Otherwise pass `token`, `guest` or both. */
  name?: string;
  /** A JWT, or a function that returns one. The client asks for a token for each connection, so it can be renewed.
   * If the function fails, the event "error" reports why, and the client retries. */
  token?: string | null | (() => string | Promise<string>);
  /** Play as a guest, on a server with --guests. Store {@link Client.token} after each login, and pass it as `token` too, to be the
   * same guest again. If `token` is empty, or is a guest's and has expired, the client becomes a new guest. */
  guest?: boolean;
  /** Use msgpack instead of JSON. Frames are smaller, and bytes arrive as a Uint8Array, not as base64. */
  msgpack?: boolean;
  /** "last" resumes the player's last session, for example after a page reload or an app restart. */
  session?: "last";
  /** The call timeout in ms, including reconnects. Default 30,000. Once a call has been sent, suspended time does not count. */
  timeout?: number;
}

export interface Events {
  /** A node accepted the login. If `resumed` is false, the session is new, and the client rejoins its topics automatically. */
  connected: { resumed: boolean; node: string; degraded: boolean };
  /** The connection dropped, or the client has left a silent node. It tries another node. */
  reconnecting: GamedError;
  /** true: the node has stopped responding, which is detected within 6 s during a call or for a player in play. The client keeps the
   * connection until it has another. Then "reconnecting" follows, or this event with false if the node responds again. */
  silent: boolean;
  /** A connection attempt, the renewal of a guest's token or a room's resynchronization failed. The client continues.
   * `code` is "connect", "token" or the server's. */
  error: GamedError;
  /** The server ended the session, and the client does not reconnect: `code` is "replaced", "kicked", "banned", "bad_token", … */
  lost: GamedError;
  /** Any push, including those of topics that were not joined here. The topic "" is the player's own. */
  push: { topic: string; event: string; payload: Payload };
}

/** Connects a player. A URL with https, http, wss or ws uses WebSocket. "HOST:PORT" and "tls://HOST:PORT" use TCP in Node,
 * and WebSocket elsewhere. Any other scheme throws. */
export function connect(addresses: string | string[], options: Options): Client;

/** For a page that gamed serves: loads "../config.json". `nodes` are the addresses for {@link connect},
 * even behind a proxy or under a path. */
export function fetchConfig(url: string): Promise<{ nodes: string[] }>;

export class Client {
  private constructor();
  readonly player: string;
  /** The token of the last login. */
  readonly token: string;
  /** The name of the node that the client is connected to. */
  readonly node: string;
  readonly state: "connecting" | "connected" | "reconnecting" | "lost" | "closed";
  /** The round-trip time of the last PING in ms, NaN before the first one. */
  readonly latency: number;
  /** How many queued casts were dropped for newer ones. It grows while the app casts faster than the server allows. */
  readonly staleCasts: number;
  /** The server's time in ms since 1970. */
  serverTime(): number;
  on<E extends keyof Events>(event: E, listener: (detail: Events[E]) => void): this;
  /** Removes a listener that {@link on} has added. */
  off<E extends keyof Events>(event: E, listener: (detail: Events[E]) => void): this;
  /** Resolves with the reply; rejects with a GamedError. The server executes the call once, even across retries and failovers. */
  call(topic: string, event: string, payload?: Payload, timeout?: number): Promise<Payload>;
  /** Sends an event that gets no reply and may be lost. While it is queued, a newer cast of the same topic and event replaces it.
   * Returns false if it was dropped because the client is reconnecting or 1,024 calls are queued. */
  cast(topic: string, event: string, payload?: Payload): boolean;
  /** Joins a topic. Each handler is named after its event; see {@link Handlers}. After a lost session the client repeats the join.
   * A second join of the topic adds its handlers to those of the first. */
  join(topic: string, handlers?: Handlers, payload?: Payload): Promise<Room>;
  /** Removes the handlers of one join at once, even if that join is pending. The player leaves the topic when no other join remains.
   * Without `handlers` it ends all joins of the topic. */
  leave(topic: string, handlers?: object): Promise<void>;
  /** Removes the handlers of one join at once, even if that join is pending. The player stays a member, and keeps the seat. */
  unlisten(topic: string, handlers: object): void;
  /** Links this guest, after its first login, to an account. The player keeps its name, state and session, and reconnects with `token`.
   * Rejects with "conflict" if the account has a player already; nothing has changed then. After "timeout" it is safe to retry. */
  link(token: string | (() => string | Promise<string>)): Promise<void>;
  /** Deletes the player in all games. The client shuts down with the event "lost". It also works after that event, for example for a banned
   * player. Rejects with "forbidden" unless the server has --self-erase. After "timeout" it is safe to retry. */
  erase(): Promise<void>;
  /** Replaces the connection at once, and resumes the session. Call it when the device's network has changed. */
  reconnect(): void;
  /** Closes the client permanently: the session ends, and the player leaves all topics. */
  close(): void;
}

export interface Handlers {
  /** The topic's whole state: after the join, and again whenever pushes were missed. */
  state?: (state: Payload) => void;
  /** The synchronized state has changed. Each change is the path to a value that was set or deleted; [] is the whole state. */
  sync?: (update: { state: Payload; changes: (string | number)[][] }) => void;
  /** The player is no longer a member, and the client does not rejoin. `code` is "removed", "closed", "expired", or "ended" if the
   * reason is unknown. After a lost session it is the code with which the topic rejected the join. The room's last pushes may follow. */
  lost?: (error: GamedError) => void;
  [event: string]: ((payload: Payload) => void) | undefined;
}

export class Room {
  private constructor();
  readonly topic: string;
  /** The synchronized state. A change gives new objects along its path, and shares the rest. Do not modify it.
   * In other games: the payload of the last `state` event. */
  readonly state: Payload;
  call(event: string, payload?: Payload): Promise<Payload>;
  cast(event: string, payload?: Payload): boolean;
  /** Leaves the topic, and so ends all its joins. To end only one, use {@link Client.leave}. */
  leave(): Promise<Payload>;
}

/** A failure. `code` is the server's ("invalid", "too_late", "session_lost", …), or "timeout", "closed", "connect" or "token". */
export class GamedError extends Error {
  readonly code: string;
}
