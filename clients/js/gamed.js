// The JavaScript client of gamed: one file, no dependencies. It speaks WebSocket in browsers and TCP in Node.
//
//   const game = connect("ws://localhost:7300", { name: "ann" });
//   const room = await game.join("chat:lobby", { said: ({ from, text }) => console.log(from, text) });
//   await room.call("say", { text: "hello" });
//
// The connection may break and the node may die. The client then resumes its session on another node and sends its open calls
// again. The server executes each of them once, because a call keeps its number (ref). docs/PROTOCOL.md has the details.

const CONNECT_MS = 8000; // from dialling to WELCOME; the server may need 5 s of it while a node fails
const SILENCE_MS = 2000; // a server that is silent for so long while a call is open gets a PING …
const PATIENCE_MS = 3000; // … and so much time to answer it
const STABLE_MS = 5000; // a connection that lived so long was a good one: the next reconnect starts without a pause
const MAX_PAUSE_MS = 5000; // the longest pause between two attempts
const HELLO_BYTES = 15000; // the server takes 16 KiB; the rest is for the token
const FRAME_BYTES = 65500; // the server takes 64 KiB; the rest is for the ref

/** A call that failed. `code` is the server's ("invalid", "too_late", "session_lost", …), "timeout" or "closed". */
export class GamedError extends Error {
  constructor(code, message) {
    super(message || code);
    this.name = "GamedError";
    this.code = code;
  }
}

/** Connects a player. `addresses` is one address or a list: "ws://HOST:PORT", "wss://…"; in Node also "HOST:PORT", "tls://…". */
export function connect(addresses, options) {
  return new Client([].concat(addresses), options || {});
}

export class Client {
  constructor(addresses, options) {
    if (!addresses.length) throw new Error("connect: no address");
    for (const a of addresses) {
      if (/^wss?:/.test(a) ? typeof WebSocket === "function" : typeof window !== "object") continue;
      throw new Error(`connect: ${a}: browsers need ws:// or wss://, Node before 22 needs HOST:PORT or tls://HOST:PORT`);
    }
    if (!options.name === !options.token) throw new Error("connect: give either a name or a token");
    this.player = options.name || "";
    this.node = this._address = "";
    this.state = "connecting"; // then "connected", "reconnecting", and at the end "lost" or "closed"
    this.latency = NaN; // of the last PING, in ms
    this._options = options;
    this._given = addresses;
    this._learned = []; // the other nodes, as WELCOME and GOAWAY name them
    this._queue = [...addresses]; // where to connect next
    this._session = options.session;
    this._attempt = this._failures = this._ref = 0;
    this._calls = []; // open calls in their order; ref 0: never sent
    this._limit = 64; // calls that the server lets us keep open
    this._seen = new Map(); // topic → offset of the last push
    this._rooms = new Map();
    this._listeners = new Map();
    this._clock = 0; // the server's clock minus ours
    this._timer = setInterval(() => this._tick(), 250);
    this._retry = setTimeout(() => this._dial(), 0); // so that the caller can add listeners first
  }

  /** Calls `listener` for "connected", "reconnecting", "lost" and "push" events. See gamed.d.ts for their arguments. */
  on(event, listener) {
    this._listeners.set(event, [...(this._listeners.get(event) || []), listener]);
    return this;
  }

  /** The server's time in ms since 1970, as well as the last PING could tell. */
  serverTime() {
    return Date.now() + this._clock;
  }

  /** Sends an event to a topic and resolves with the answer. The call survives reconnects; it fails after `timeout` ms. */
  call(topic, event, payload = {}, timeout = this._options.timeout || 30000) {
    if (this.state === "lost" || this.state === "closed") return Promise.reject(new GamedError("closed", "the client has ended"));
    return new Promise((resolve, reject) => {
      const text = JSON.stringify([topic, event, payload]).slice(1); // the frame behind its ref
      // The server ends the session of a client that sends a larger frame.
      if (new TextEncoder().encode(text).length > FRAME_BYTES) throw new GamedError("frame_too_large", "a call has 64 KB at most");
      this._calls.push({ ref: 0, sent: false, held: false, until: Date.now() + timeout, topic, event, text, resolve, reject });
      this._flush();
    });
  }

  /** Joins a topic. `handlers` has a function for each event of the topic. `state` is called with the topic's whole state: after
   * the join, and again whenever pushes were missed. The client joins again by itself when the session was lost. */
  async join(topic, handlers = {}) {
    const room = this._rooms.get(topic) || new Room(this, topic);
    room._handlers = handlers;
    this._rooms.set(topic, room);
    try {
      await this.call(topic, "join");
    } catch (error) {
      this._rooms.delete(topic);
      throw error;
    }
    return room;
  }

  /** Leaves for good: the session ends, the player leaves all topics. */
  close() {
    if (this._socket) this._socket.send([9]);
    this._end("closed", new GamedError("closed", "the client was closed"));
  }

  // ---- connection ----

  async _dial() {
    const dial = (this._dialling = { since: Date.now() });
    const isOld = () => dial !== this._dialling; // it took too long, and another attempt replaced it
    this._address = this._queue.shift();
    this._attempt++;
    try {
      const { name, token } = this._options;
      const identity = name ? { name } : { token: typeof token === "function" ? await token() : token };
      if (isOld()) return;
      const open = /^wss?:/.test(this._address) ? openWebSocket : openTCP;
      const socket = await open(this._address, {
        open: () => socket.send([1, this._hello(identity)]),
        frame: (text) => this._socket === socket && this._receive(text),
        close: () => this._socket === socket && this._reconnect(),
      });
      if (isOld()) socket.close();
      else this._socket = socket;
    } catch (error) {
      if (!isOld()) this._reconnect();
    }
  }

  _hello(identity) {
    const hello = { v: 1, ...identity, attempt: this._attempt };
    if (!this._session) return hello;
    hello.session = this._session;
    if (this._ref) hello.ref = this._ref; // should the session be lost, calls up to this one are not executed again
    hello.seen = {};
    let room = HELLO_BYTES;
    for (const [topic, offset] of this._seen) if ((room -= topic.length + 20) > 0) hello.seen[topic] = offset;
    return hello;
  }

  // Drops the connection and plans the next one. `advised` are the addresses that a GOAWAY named.
  _reconnect(wait = 0, advised = []) {
    if (this.state === "lost" || this.state === "closed") return;
    this._hangUp();
    if (this._welcomed && Date.now() - this._welcomed > STABLE_MS) this._failures = 0;
    const pause = this._failures && Math.min(MAX_PAUSE_MS, 50 * 2 ** this._failures) * (0.5 + Math.random() / 2);
    this._failures++;
    // When all nodes are restarted one after the other, the first half of the advised ones was restarted already.
    const best = shuffle(advised.slice(0, Math.ceil(advised.length / 2)));
    if (advised.length || !this._queue.length || this._welcomed) {
      const all = [...best, ...shuffle([...this._learned, ...this._given])].filter((a) => a !== this._address);
      this._queue = [...new Set([...all, this._address])];
    }
    this._welcomed = 0;
    clearTimeout(this._retry);
    this._retry = setTimeout(() => this._dial(), Math.max(wait, pause));
    if (this.state === "connected") {
      this.state = "reconnecting";
      this._emit("reconnecting");
    }
  }

  // Closes the connection. What it still brings is ignored.
  _hangUp() {
    const socket = this._socket;
    this._socket = this._dialling = null;
    if (socket) socket.close();
  }

  _end(state, error) {
    if (this.state === "lost" || this.state === "closed") return;
    this.state = state;
    clearInterval(this._timer);
    clearTimeout(this._retry);
    this._hangUp();
    for (const call of this._calls.splice(0)) call.reject(error);
    if (state === "lost") this._emit("lost", error);
  }

  // Four times a second: deadlines of the connection and of calls.
  _tick() {
    const now = Date.now();
    for (const call of this._calls.filter((c) => c.until <= now)) {
      this._finish(call).reject(call.error || new GamedError("timeout", `no answer to ${call.topic} ${call.event}`));
    }
    if (!this._welcomed) {
      if (this._dialling && now - this._dialling.since > CONNECT_MS) this._reconnect();
      return;
    }
    const waits = this._calls.some((c) => c.sent);
    if (this._pinged) {
      if (now - this._pinged > (waits ? PATIENCE_MS : this._heartbeat)) this._reconnect();
    } else if (now - this._quiet > (waits ? SILENCE_MS : this._heartbeat)) this._ping();
  }

  _ping() {
    this._pinged = Date.now();
    this._socket.send([6, this._pinged]);
  }

  // ---- frames ----

  _receive(text) {
    let kind, a, b, c, d;
    try {
      [kind, a, b, c, d] = JSON.parse(text);
    } catch (error) {
      return this._reconnect(); // something else than gamed answers at this address
    }
    this._quiet = Date.now();
    this._pinged = 0;
    if (kind === 2) this._welcome(a);
    else if (kind === 4) this._reply(a, b, c);
    else if (kind === 5) this._push(a, b, c, d);
    else if (kind === 6) this._socket.send([7, a]);
    else if (kind === 7 && typeof a === "number") {
      this.latency = this._quiet - a;
      if (typeof b === "number") this._clock = b + this.latency / 2 - this._quiet;
    } else if (kind === 8) {
      if (a.retry_ms < 0) this._end("lost", new GamedError(a.code, a.reason));
      else this._reconnect(a.retry_ms, this._learn(a.addrs));
    }
  }

  // The server names nodes as HOST:PORT to clients of TCP. One that came over TLS wants TLS there, too.
  _learn(addresses) {
    const scheme = this._address.startsWith("tls://") ? "tls://" : "";
    const named = (addresses || []).map((a) => (a.includes("://") ? a : scheme + a));
    if (named.length) this._learned = named;
    return named;
  }

  _welcome(welcome) {
    this.player = welcome.player;
    this.node = welcome.node;
    this.state = "connected";
    this._session = welcome.session;
    this._heartbeat = welcome.heartbeat_ms || 15000;
    this._limit = (welcome.limits && welcome.limits.outstanding) || 64;
    this._learn(welcome.addrs);
    this._ref = Math.max(this._ref, welcome.ref || 0);
    if (!welcome.resumed) this._seen.clear(); // after a loss of state, streams begin at 1 again
    for (const [topic, missed] of Object.entries(welcome.missed)) if (missed) this._seen.delete(topic);
    for (const call of this._calls) {
      call.sent = false;
      // The server refuses calls of a lost session. A join can be repeated safely, so it becomes a new call.
      if (!welcome.resumed && call.event === "join") call.ref = 0;
    }
    for (const topic of this._rooms.keys()) {
      if (topic in welcome.missed || this._calls.some((c) => c.event === "join" && c.topic === topic)) continue;
      this._seen.delete(topic);
      this.call(topic, "join").catch((error) => {
        this._deliver(topic, "lost", error);
        this._rooms.delete(topic);
      });
      this._calls.unshift(this._calls.pop()); // before the calls that need it
    }
    this._welcomed = this._quiet; // from now on calls are sent
    this._emit("connected", { resumed: welcome.resumed, node: welcome.node, degraded: welcome.degraded });
    if (!this._socket) return; // the listener closed the client
    this._ping();
    this._flush();
  }

  // Sends what is to be sent, in order, as far as the server's limit allows.
  _flush() {
    if (!this._welcomed || !this._socket) return;
    let open = this._calls.filter((c) => c.sent).length;
    if (!open) this._quiet = Date.now(); // silence counts from the first open call
    for (const call of this._calls) {
      if (open >= this._limit) return;
      if (call.sent || call.held) continue;
      call.ref = call.ref || ++this._ref;
      call.sent = true;
      open++;
      this._socket.write(`[3,${call.ref},${call.text}`);
    }
  }

  _finish(call) {
    this._calls.splice(this._calls.indexOf(call), 1);
    Promise.resolve().then(() => this._flush()); // a call that waits for the server's limit may go now
    return call;
  }

  _reply(ref, status, payload) {
    const call = this._calls.find((c) => c.ref === ref);
    if (!call) return; // it had timed out
    if (status !== "ok") {
      call.error = new GamedError(status, payload && payload.message);
      // Only answers that may be retried have retry_ms. After "internal" the same call would very likely fail again.
      const wait = status === "internal" ? NaN : payload && payload.retry_ms * (1 + Math.random() / 4);
      if (!(Date.now() + wait < call.until)) return this._finish(call).reject(call.error);
      call.sent = false;
      call.held = true;
      setTimeout(() => {
        call.held = false;
        this._flush();
      }, wait);
      return;
    }
    this._finish(call);
    if (call.event === "join") {
      this._seen.set(call.topic, payload.offset);
      this._deliver(call.topic, "state", payload);
    } else if (call.event === "leave") {
      this._seen.delete(call.topic);
      this._rooms.delete(call.topic);
    }
    call.resolve(payload);
  }

  _push(topic, offset, event, payload) {
    if (offset > 0) {
      if (event !== "state" && offset <= this._seen.get(topic)) return; // a replay may overlap
      this._seen.set(topic, offset);
    }
    this._emit("push", { topic, event, payload });
    // The player's own stream has the topic "". Its payload says which topic it is about.
    this._deliver(topic || (payload && payload.topic), event, payload);
  }

  _deliver(topic, event, payload) {
    const room = this._rooms.get(topic);
    if (!room) return;
    if (event === "state") room.state = payload;
    if (room._handlers[event]) guard(() => room._handlers[event](payload));
  }

  _emit(event, detail) {
    for (const listener of this._listeners.get(event) || []) guard(() => listener(detail));
  }
}

/** A topic that the player has joined. */
export class Room {
  constructor(client, topic) {
    this.topic = topic;
    this.state = null; // what join or the last `state` event said
    this._client = client;
    this._handlers = {};
  }

  call(event, payload) {
    return this._client.call(this.topic, event, payload);
  }

  leave() {
    return this._client.call(this.topic, "leave");
  }
}

// An exception in a handler is reported, and does not stop the client.
function guard(run) {
  try {
    run();
  } catch (error) {
    setTimeout(() => {
      throw error;
    }, 0);
  }
}

function shuffle(list) {
  for (let i = list.length - 1; i > 0; i--) {
    const j = Math.floor(Math.random() * (i + 1));
    [list[i], list[j]] = [list[j], list[i]];
  }
  return list;
}

// ---- the two transports: each message is one frame, as JSON ----

async function openWebSocket(url, on) {
  const socket = new WebSocket(url);
  socket.onopen = () => on.open();
  socket.onmessage = (message) => on.frame(message.data);
  socket.onclose = () => on.close();
  const write = (text) => socket.readyState === 1 && socket.send(text);
  return { write, send: (frame) => write(JSON.stringify(frame)), close: () => socket.close() };
}

async function openTCP(address, on) {
  const secure = address.startsWith("tls://");
  const url = new URL(address.includes("://") ? address : "tcp://" + address);
  const host = url.hostname.replace(/^\[|\]$/g, ""); // IPv6
  const { connect } = await import(/* webpackIgnore: true */ /* @vite-ignore */ secure ? "node:tls" : "node:net");
  const socket = connect({ host, port: +url.port || 7300, servername: secure ? host : undefined });
  let rest = "";
  socket.setNoDelay(true);
  socket.setEncoding("utf8");
  socket.on(secure ? "secureConnect" : "connect", () => on.open());
  socket.on("data", (text) => {
    const lines = (rest + text).split("\n");
    rest = lines.pop(); // a frame may come in pieces
    for (const line of lines) if (line.trim()) on.frame(line);
  });
  socket.on("error", () => {}); // "close" follows
  socket.on("close", () => on.close());
  const write = (text) => socket.write(text + "\n");
  return { write, send: (frame) => write(JSON.stringify(frame)), close: () => socket.end() };
}
