/** The answer to a call, and what events carry. Games in the box use maps. An integer beyond ±2⁵³ is a BigInt. */
export type Payload = any;

export interface Options {
  /** The player, on a server without authentication. Otherwise give `token`, `guest` or both. */
  name?: string;
  /** A JWT, or a function that returns one. The client asks for a token for each connection, so it can be renewed.
   * If the function fails, the event "error" says why, and the client tries again. */
  token?: string | null | (() => string | Promise<string>);
  /** Play as a guest, on a server with --guests. Store {@link Client.token} after each login, and pass it as `token` too, to be the
   * same guest again. If `token` is empty, or is a guest's and has expired, the client becomes a new guest. */
  guest?: boolean;
  /** Speak msgpack instead of JSON. Frames are smaller, and bytes arrive as a Uint8Array, not as base64. */
  msgpack?: boolean;
  /** "last" continues the player's last session: for a page that was reloaded, an app that was restarted. */
  session?: "last";
  /** How long a call may take, reconnects included, in ms. Default 30,000. */
  timeout?: number;
}

export interface Events {
  /** A node took the player. `resumed` false: a new session began; the client joins its topics again by itself. */
  connected: { resumed: boolean; node: string; degraded: boolean };
  /** The connection broke, or its node fell silent: for a player in play that shows within 6 s. The client looks for another node. */
  reconnecting: GamedError;
  /** An attempt to connect failed, and the client tries again: `code` is "connect", "token" or the server's. */
  error: GamedError;
  /** The server ended the session, and the client does not come back: `code` is "replaced", "kicked", "banned", "bad_token", … */
  lost: GamedError;
  /** Any push, also of topics that were not joined here. The topic "" is the player's own. */
  push: { topic: string; event: string; payload: Payload };
}

/** Connects a player. Addresses: "ws://HOST:PORT" or "wss://…"; in Node also "HOST:PORT" or "tls://HOST:PORT". */
export function connect(addresses: string | string[], options: Options): Client;

/** For a page that gamed serves: loads "../config.json". `nodes` are the addresses for {@link connect}, also behind a proxy or under a path. */
export function fetchConfig(url: string): Promise<{ nodes: string[] }>;

export class Client {
  private constructor();
  readonly player: string;
  /** The token of the last login. */
  readonly token: string;
  /** The name of the node that the client is connected to. */
  readonly node: string;
  readonly state: "connecting" | "connected" | "reconnecting" | "lost" | "closed";
  /** The round trip of the last PING in ms, NaN before the first one. */
  readonly latency: number;
  /** How many waiting casts were dropped for newer ones. It grows while the app casts faster than the server allows. */
  readonly staleCasts: number;
  /** The server's time in ms since 1970. */
  serverTime(): number;
  on<E extends keyof Events>(event: E, listener: (detail: Events[E]) => void): this;
  /** Resolves with the answer; rejects with a GamedError. The server executes the call once, whatever breaks meanwhile. */
  call(topic: string, event: string, payload?: Payload, timeout?: number): Promise<Payload>;
  /** Sends an event that gets no answer and may be lost. If it has to wait, a newer cast of the same topic and event replaces it.
   * False: it was dropped, because the client is reconnecting or 1,024 calls wait. */
  cast(topic: string, event: string, payload?: Payload): boolean;
  /** Joins a topic. Each handler is named like its event; see {@link Handlers}. After a lost session the client repeats the join. */
  join(topic: string, handlers?: Handlers, payload?: Payload): Promise<Room>;
  /** Links this guest, after its first login, to an account. The player keeps its name, state and session, and reconnects with `token`.
   * Rejects with "conflict" if the account has a player already; nothing has changed then. After "timeout" it is safe to call it again. */
  link(token: string | (() => string | Promise<string>)): Promise<void>;
  /** Deletes the player in all games. The client ends with the event "lost". It also works after that event, for example for a banned
   * player. Rejects with "forbidden" unless the server has --self-erase. After "timeout" it is safe to call it again. */
  erase(): Promise<void>;
  /** Leaves for good: the session ends, the player leaves all topics. */
  close(): void;
}

export interface Handlers {
  /** The topic's whole state: after the join, and again whenever pushes were missed. */
  state?: (state: Payload) => void;
  /** The synchronized state has changed. Each change is the path to a value that was set or deleted; [] is the whole state. */
  sync?: (update: { state: Payload; changes: (string | number)[][] }) => void;
  /** The player is no member any more, and the client does not join again. `code` is "removed", "closed", "expired", or "ended" if the
   * reason is unknown. After a lost session it is the code with which the topic refused the join. The room's last pushes may follow. */
  lost?: (error: GamedError) => void;
  [event: string]: ((payload: Payload) => void) | undefined;
}

export class Room {
  private constructor();
  readonly topic: string;
  /** The synchronized state, which the client changes in place. In other games: what the last `state` event said. */
  readonly state: Payload;
  call(event: string, payload?: Payload): Promise<Payload>;
  cast(event: string, payload?: Payload): boolean;
  leave(): Promise<Payload>;
}

/** A failure. `code` is the server's ("invalid", "too_late", "session_lost", …), or "timeout", "closed", "connect" or "token". */
export class GamedError extends Error {
  readonly code: string;
}
