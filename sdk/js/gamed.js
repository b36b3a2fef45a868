// The JavaScript client of gamed: one file, no dependencies. It speaks WebSocket; gamed-node.js adds TCP for Node.
// It uses only ES2020 and the globals that README.md lists under "Platform baseline".
//
//   const game = connect("ws://localhost:7300", { name: "ann" });
//   const room = await game.join("chat:lobby", { said: ({ from, text }) => console.log(from, text) });
//   await room.call("say", { text: "hello" });
//
// The connection may break and the node may die. The client then resumes its session on another node and sends its open calls
// again. The server executes each of them once, because a call keeps its number (ref). docs/reference/protocol.md has the details.

const [HELLO, WELCOME, CALL, REPLY, PUSH, PING, PONG, GOAWAY, BYE, PULSE] = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];

const MAX_RENEWAL_INTERVAL_MS = 86400000;
const RENEW_TIMEOUT_MS = 5000; // up to five round trips of a slow network; less than CONNECT_MS, which ends the attempt
const ACCOUNT_RETRY_MS = 1000; // the pause before a link or an erasure is sent again
const TIMEOUT_MS = 30000; // for a call, unless the app says otherwise
const CONNECT_MS = 8000; // to get a token, to open a socket, and from HELLO to WELCOME; each PULSE of a busy server restarts it
const LEARNED_MS = 3000; // to open a socket to an address that the server named; a firewall may drop the attempt
const SILENCE_MS = 2000; // a server that is silent for so long while a call is open gets a PING …
const PATIENCE_MS = 3000; // … and so much time to answer it
const PULSE_PING_MS = 250; // when the frame that PULSE has promised is overdue by so much, the server gets a PING …
const PULSE_PONG_MS = 1000; // … and at least so much time to answer it …
const PULSE_LIMIT_MS = 1500; // … until the frame is overdue by so much
const FIRST_FRAME_MS = 2000; // for a player in play, to open a socket, and again for its first frame; doubles after each timeout
const STABLE_MS = 5000; // a connection that lived so long was a good one: the next reconnect starts without a pause
const MAX_PAUSE_MS = 5000; // the longest pause between two attempts
const TICK_MS = 250; // how often deadlines are checked
const STALL_MS = 1000; // a longer gap between two ticks means that the app has blocked, or the device has slept
const KEEPALIVE = 4 / 3; // after so many heartbeats without a frame of its own the client pings: the server's PING may be queued
const MAX_VIEW_STARTS = 3; // a view that has begun more often no longer extends its join, which would otherwise never end
const SLOW_PONG_MS = 300; // a PONG that takes longer may have waited for the app, not for the network
const HELLO_BYTES = 15000; // for the token and the offsets; the server takes 16 KiB
const FRAME_BYTES = 65500; // the server takes 64 KiB; the rest is for the ref
const OPEN_BYTES = 192 * 1024; // of all open calls; the server refuses calls beyond 256 KiB
const MAX_WAITING = 1024; // with so many calls in the queue, casts are dropped
const MAX_WAITING_CASTS = 64; // beyond that the oldest one is dropped, so that a call waits for about a second at most
const MAX_ENDED_ROOMS = 16; // so many rooms still get their last pushes after the membership has ended

// After these refusals all later calls wait. Any other refusal holds back only the calls of its topic: the bank may be down while
// the chat goes on.
const HOLDS_ALL = ["rate_limited", "busy", "moved"];
const NOT_EXECUTED = ["rate_limited", "busy"]; // after these refusals a call is as good as unsent

const NO_HANDLERS = {}; // a join without handlers keeps the player in the topic like any other

const now = () => performance.now(); // unlike Date.now, it does not jump when somebody sets the clock

/** A failure. `code` is the server's ("invalid", "too_late", "session_lost", …), or "timeout", "closed", "connect" or "token". */
export class GamedError extends Error {
  constructor(code, message) {
    super(message || code);
    this.name = "GamedError";
    this.code = code;
  }
}

/** Connects a player. `addresses` is one address or a list: "https://HOST/PATH", "ws://…", "HOST:PORT" or "tls://HOST:PORT". */
export function connect(addresses, options) {
  return new Client([].concat(addresses).map(normalize).map(webAddress), options || {});
}

/** For a page that gamed serves: loads its `config.json`. The result's `nodes` are the addresses for `connect`. */
export async function fetchConfig(url) {
  const answer = await fetch(url);
  if (!answer.ok) throw new GamedError("connect", `GET ${answer.url}: ${answer.status}`);
  const config = await answer.json();
  // A node cannot know the scheme, host and path that a proxy or tunnel gives it. The browser has just used them.
  if (config.is_node) config.nodes = [answer.url.replace(/[^/?]*(\?.*)?$/, "").replace(/^http/, "ws")];
  return config;
}

export class Client {
  constructor(addresses, options, network = WEB_NETWORK) {
    if (!addresses.length) throw new Error("connect: no address");
    addresses = addresses.map(normalize);
    if (network === WEB_NETWORK && typeof WebSocket !== "function") {
      throw new Error("connect: WebSocket is missing; in Node, import gamed-node.js");
    }
    if (options.msgpack && (typeof TextEncoder !== "function" || typeof TextDecoder !== "function")) {
      throw new Error("connect: msgpack needs TextEncoder and TextDecoder; add a polyfill, or use JSON");
    }
    if (Boolean(options.name) === Boolean(options.token || options.guest)) {
      throw new Error("connect: give a name, a token, or guest: true with or without a token");
    }
    this.player = options.name || "";
    this.token = ""; // of the last login; a guest's app keeps it after each login, because it may be renewed
    this.node = "";
    this.state = "connecting"; // then "connected", "reconnecting", and at the end "lost" or "closed"
    this.latency = NaN; // of the last PING, in ms
    this.staleCasts = 0; // how many waiting casts were dropped for newer ones
    this._options = options;
    this._network = network;
    this._codec = options.msgpack ? msgpack : json;
    this._book = new AddressBook(addresses);
    this._pace = new Pace();
    this._link = null; // the connection, from HELLO to its end
    this._next = null; // the connection that is being opened. While _link is silent, it is the spare
    this._brokenAt = ""; // the address of the last connection, unless that fell silent
    this._failure = null; // why the last attempt to connect failed, or why the client has ended
    this._renewalTriedAt = 0;
    this._openLinks = 0; // calls of link() that have not ended
    this._expired = null; // the token that the server called expired
    this._session = options.session;
    this._attempt = this._failures = this._ref = 0;
    this._wasInPlay = false; // the last connection had the promise of a PULSE
    this._silentAttempts = 0; // attempts in a row that brought no frame in time
    this._calls = []; // calls without a final answer and casts that wait, in the app's order
    this._seen = new Map(); // topic → offset of the last push
    this._isCutOff = false; // its node has said that it is cut off, so the offsets are valid nowhere else
    this._rooms = new Map();
    this._endedRooms = new Map(); // the oldest first
    this._listeners = new Map();
    this._clock = Date.now() - now(); // the server's time minus now()
    this._hasClock = false; // a PONG has set it
    this._lastTick = { at: now(), wall: Date.now(), wasSkipped: false };
    this._lastRun = { at: now(), wall: Date.now() }; // see _noteSuspension
    this._wokeAt = -Infinity; // when the last gap between two runs ended
    this._tickTimer = setInterval(() => this._tick(), TICK_MS);
    this._dialTimer = setTimeout(() => this._dial(), 0); // so that the caller can add listeners first
    this._flushTimer = undefined;
  }

  /** Calls `listener` for "connected", "reconnecting", "silent", "error", "lost" and "push" events. gamed.d.ts has their arguments. */
  on(event, listener) {
    this._listeners.set(event, [...(this._listeners.get(event) || []), listener]);
    return this;
  }

  /** Removes a listener that `on` has added. */
  off(event, listener) {
    this._listeners.set(event, (this._listeners.get(event) || []).filter((other) => other !== listener));
    return this;
  }

  /** The server's time in ms since 1970, as well as the last PING could tell. */
  serverTime() {
    return now() + this._clock;
  }

  /** Sends an event to a topic and resolves with the answer. The call survives reconnects; it fails after `timeout` ms.
   * Once it has been sent, the time for which the app is suspended does not count. */
  call(topic, event, payload, timeout) {
    return this._begin(topic, event, payload, { timeout });
  }

  /** Sends an event that gets no answer. It keeps its place among the calls, and is lost if the connection breaks. If it has to wait, a
   * newer cast of the same topic and event replaces it.
   * Returns false if it was dropped at once: the client is reconnecting, or 1,024 calls wait. */
  cast(topic, event, payload) {
    const isAway = this.state === "reconnecting" || this._hasEnded();
    if (isAway || this._calls.length >= MAX_WAITING) return false;
    const cast = { ...this._prepare(topic, event, payload), isCast: true };
    this._dropStaleCast(cast);
    this._calls.push(cast);
    this._flush();
    return true;
  }

  /** Joins a topic. `handlers` has a function for each event of the topic. `state` is called with the topic's whole state: after
   * the join, and again whenever pushes were missed. When the session was lost, the client repeats the join with its payload.
   * If the game synchronizes its state, `room.state` follows it, and `sync` is called with { state, changes } after each change.
   * A second join of the topic adds its handlers to those of the first. */
  async join(topic, handlers, payload) {
    const answer = this._begin(topic, "join", payload, { handlers: handlers || NO_HANDLERS });
    const room = this._rooms.get(topic);
    if (isSynced(await answer)) await room._awaitView();
    return room;
  }

  /** Removes the handlers of one join at once, even if that join is pending. The player leaves the topic when no other join remains.
   * Without `handlers` it ends all joins of the topic. */
  async leave(topic, handlers) {
    const room = this._rooms.get(topic) || this._endedRooms.get(topic);
    if (!room) return;
    if (handlers) room._listeners.delete(handlers);
    else room._listeners.clear();
    if (!room._listeners.size && room._isWanted && !room._ending) await room.leave();
  }

  /** Removes the handlers of one join at once, even if that join is pending. The player stays a member, and keeps the seat. */
  unlisten(topic, handlers) {
    const room = this._rooms.get(topic) || this._endedRooms.get(topic);
    if (room) room._listeners.delete(handlers);
  }

  /** Links this guest to an account that has no state yet, and continues the session with `token`: a JWT, or a function that returns one. */
  async link(token) {
    this._openLinks++;
    try {
      const account = typeof token === "function" ? await token() : token;
      const response = await this._postAccount("link", { guest: await this._ownToken(), account });
      if (response.keep_login) return;
      this._options = { ...this._options, guest: false, token };
      this.token = account;
      const link = this._link || this._next;
      if (link) this._reconnect(link, new GamedError("connect", "the guest was linked, and logs in with the account"));
    } finally {
      this._openLinks--;
    }
  }

  /** Deletes the player in all games, on a server with --self-erase. The client ends with the event "lost". */
  async erase() {
    await this._postAccount("erase", { token: await this._ownToken() });
    this._end("lost", new GamedError("kicked", "the account was erased"));
  }

  /** Replaces the connection at once, and resumes the session. Call it when the device's network has changed. */
  reconnect() {
    if (this._hasEnded()) return;
    const link = this._link;
    this._cancelDial();
    this._hangUp();
    this._failures = 0;
    this._book.startWithGiven();
    this._dialTimer = setTimeout(() => this._dial(), 0);
    if (link && link.welcomed) this._markDisconnected(new GamedError("connect", "the app has asked for a new connection"));
  }

  /** Leaves for good: the session ends, the player leaves all topics. */
  close() {
    if (this.state === "connected") this._send([BYE]);
    this._end("closed", new GamedError("closed", "the client was closed"));
  }

  // ---- account ----

  // Returns the token for the next login, or the name. It is empty for a guest who has none yet.
  async _ownToken() {
    const { name, token, guest } = this._options;
    if (typeof token !== "function") return name || this.token || token;
    return guest && claimsOf(this.token).role === "guest" ? this.token : token();
  }

  // Repeats a request, which is idempotent, until its response is final.
  async _postAccount(action, fields) {
    const deadline = now() + this._timeout();
    for (let attempt = 0; ; attempt++) {
      const address = this.state === "connected" ? this._link.address : this._book.given(attempt);
      const response = await this._post(address, `/account/${action}`, { body: JSON.stringify(fields) }, CONNECT_MS)
        .then(({ status, text }) => (text.startsWith("{") ? JSON.parse(text) : { message: `${status} ${text.slice(0, 200)}` }))
        .catch((cause) => ({ message: describe(cause) }));
      if (response.player) return response;
      if (![undefined, "unavailable", "rate_limited"].includes(response.code)) throw new GamedError(response.code, response.message);
      if (now() + ACCOUNT_RETRY_MS > deadline) throw new GamedError("timeout", `no answer to ${action}: ${response.message}`);
      await new Promise((resolve) => setTimeout(resolve, ACCOUNT_RETRY_MS));
    }
  }

  // Returns the token of a new guest, or a new token for the guest who has the old one.
  async _fetchGuest(address, old) {
    const request = old ? { headers: { Authorization: `Bearer ${old}` } } : {};
    const renewalTimeout = this._wasInPlay ? FIRST_FRAME_MS : RENEW_TIMEOUT_MS;
    const { status, text } = await this._post(address, "/guest", request, old ? renewalTimeout : CONNECT_MS);
    if (status !== 200) throw new Error(`POST /guest: ${status} ${text.slice(0, 200)}`);
    return JSON.parse(text).token;
  }

  // Sends an HTTP request to the player port. The timeout, in ms, includes reading the response.
  async _post(address, route, request, timeout) {
    const target = parse(address);
    const controller = new AbortController();
    const timer = setTimeout(() => controller.abort(), timeout);
    try {
      const path = target.path.replace(/\/$/, "") + route;
      return await this._network.post({ ...target, path }, { ...request, signal: controller.signal });
    } catch (error) {
      throw controller.signal.aborted ? new Error(`POST ${route}: timed out after ${timeout} ms`) : error;
    } finally {
      clearTimeout(timer);
    }
  }

  // ---- connection ----

  _hasEnded() {
    return this.state === "lost" || this.state === "closed";
  }

  async _dial() {
    const link = (this._next = { address: this._book.next(), dialled: now() });
    const ifCurrent = (handle) => (value) => (this._link === link || this._next === link) && handle(value);
    const fail = (code) => ifCurrent((cause) => this._reconnect(link, new GamedError(code, `${link.address}: ${describe(cause)}`)));
    const identity = await this._identity(link.address).catch(fail("token"));
    if (this._next !== link) return;
    if (identity.token && identity.token === this._expired) {
      return this._end("lost", new GamedError("expired_token", "the token function returned the expired token again"));
    }
    this.token = identity.token || "";
    try {
      link.dialled = link.begun = now();
      link.socket = this._network.dial({ ...parse(link.address), isText: this._codec === json }, {
        open: ifCurrent(() => this._adopt(link, identity)),
        bytes: ifCurrent(() => this._noteLife()),
        frame: ifCurrent((data) => this._receive(data)),
        close: fail("connect"),
      });
    } catch (error) {
      fail("connect")(error);
    }
  }

  async _identity(address) {
    const { name, guest } = this._options;
    if (name) return { name };
    const text = await this._ownToken();
    const isExpiredGuest = text === this._expired && claimsOf(text).role === "guest";
    if (guest && this.state === "connecting" && (!text || isExpiredGuest)) return { token: await this._fetchGuest(address) };
    if (!text || typeof text !== "string") throw new Error("the token function returned no text");
    return { token: await this._renewed(text, address) };
  }

  // Renews a guest's token that is old. Each attempt at the first login tries, because the first address may be dead every day.
  // Reconnects try once per interval, so that a dead node does not slow them down.
  async _renewed(token, address) {
    const isDue = this.state === "connecting" || Date.now() - this._renewalTriedAt >= renewalInterval(token);
    if (!isDue || !isOldGuestToken(token)) return token;
    this._renewalTriedAt = Date.now();
    try {
      const fresh = await this._fetchGuest(address, token);
      if (claimsOf(fresh).sub !== claimsOf(token).sub) throw new Error("the server returned another guest's token");
      return fresh;
    } catch (cause) {
      this._report(new GamedError("token", `renew the guest's token at ${address}: ${describe(cause)}`));
      return token; // the login tells whether it is still valid
    }
  }

  // Logs in on a socket that has opened. Only now is a silent connection dropped: its node may just be busy (make before break).
  _adopt(link, identity) {
    const silent = this._link;
    if (silent) this._hangUp();
    this._link = link;
    this._next = null;
    link.dialled = link.begun = now();
    this._sayHello(identity);
    if (silent) this._markDisconnected(silent.silence);
  }

  _sayHello(identity) {
    const hello = { v: 1, ...identity, attempt: ++this._attempt, pulse: true };
    if (this._session) {
      hello.session = this._session;
      if (this._ref) hello.ref = this._ref; // should the session be lost, calls up to this one are not executed again
      hello.seen = {};
      let room = HELLO_BYTES - this.token.length;
      for (const [topic, offset] of this._seen) {
        room -= byteLength(topic) + 20;
        if (room > 0) hello.seen[topic] = this._isCutOff ? Number.MAX_SAFE_INTEGER : offset;
      }
    }
    this._send([HELLO, hello]);
  }

  _send(frame) {
    this._write(this._codec.encode(frame));
  }

  _write(data) {
    this._link.wrote = now();
    this._link.socket.write(data);
  }

  // Drops a connection and plans the next one. `wait` is the pause that the server asked for, in ms.
  _reconnect(link, reason, wait = 0) {
    this._cancelDial();
    if (link === this._link) this._hangUp();
    this._planDial(link, reason, wait);
    if (link.welcomed) return this._markDisconnected(reason);
    this._failure = reason;
    this._emit("error", reason);
  }

  _planDial({ address, welcomed, pulse, silence }, reason, wait = 0) {
    if (welcomed) {
      this._wasInPlay = pulse > 0;
      this._brokenAt = silence ? "" : address;
      if (now() - welcomed > STABLE_MS || reason.code === "slow_consumer") this._failures = 0;
      this._book.startOver(address, Boolean(silence));
    } else if (this._book.peek() !== address) {
      wait = 0; // a node that refuses a login speaks only for itself
    }
    const pause = this._failures && Math.min(MAX_PAUSE_MS, 50 * 2 ** this._failures) * (0.5 + Math.random() / 2);
    this._failures++;
    this._dialTimer = setTimeout(() => this._dial(), Math.max(wait, pause));
  }

  _cancelDial() {
    const next = this._next;
    this._next = null;
    clearTimeout(this._dialTimer);
    if (next && next.socket) next.socket.close();
  }

  _markDisconnected(reason) {
    this._failure = reason;
    this._calls = this._calls.filter((call) => !call.isCast && !call.isRejoin); // the next WELCOME says which joins are needed
    for (const call of this._calls) call.isSent = false;
    this.state = "reconnecting";
    this._emit("reconnecting", reason);
  }

  // Closes the connection. What it still brings is ignored.
  _hangUp() {
    const link = this._link;
    this._link = null;
    if (link && link.socket) link.socket.close();
  }

  _end(state, error) {
    if (this._hasEnded()) return;
    this.state = state;
    this._failure = error;
    clearInterval(this._tickTimer);
    clearTimeout(this._flushTimer);
    this._cancelDial();
    this._hangUp();
    for (const room of this._rooms.values()) room._endWaits(error);
    this._rooms.clear();
    this._endedRooms.clear();
    for (const call of this._calls.splice(0)) call.reject(error);
    if (state === "lost") this._emit("lost", error);
  }

  // ---- time ----

  _timeout() {
    return this._options.timeout || TIMEOUT_MS;
  }

  // Moves the deadlines if the app has not run for a while. A call that may have been executed gets that time back, because the session
  // may have its reply. Any other expires by the wall clock, even if now() stood still while the device slept. Otherwise yesterday's call
  // would run today.
  _noteSuspension() {
    const last = this._lastRun;
    this._lastRun = { at: now(), wall: Date.now() };
    const gap = this._lastRun.at - last.at;
    const counted = gap > STALL_MS ? gap - TICK_MS : 0;
    const uncounted = this._lastRun.wall - last.wall - gap;
    if (!counted && uncounted <= STALL_MS) return;
    // Of gaps that follow each other at once, only the longest counts. Otherwise a hidden tab, with one tick a minute, would wait for hours.
    const isNewSeries = last.at - this._wokeAt >= STALL_MS;
    this._wokeAt = this._lastRun.at;
    for (const room of this._rooms.values()) {
      if (isNewSeries) room._viewCredit = 0;
      room._viewDeadline += Math.max(counted - room._viewCredit, 0);
      room._viewCredit = Math.max(room._viewCredit, counted);
    }
    for (const call of this._calls) {
      if (isNewSeries) call.credit = 0;
      if (uncounted > STALL_MS) call.unsentDeadline -= uncounted;
      if (!call.unknownSends) {
        call.deadline = call.unsentDeadline;
      } else if (counted > call.credit) {
        call.deadline += counted - call.credit;
        call.credit = counted;
      }
    }
  }

  _tick() {
    this._noteSuspension();
    const last = this._lastTick;
    const gap = now() - last.at;
    const hasClockJumped = Math.abs(Date.now() - last.wall - gap) > STALL_MS;
    // After a stall the answers may be waiting in the socket. They get one tick to be read before a deadline counts.
    const wasSkipped = gap > STALL_MS && !last.wasSkipped;
    this._lastTick = { at: now(), wall: Date.now(), wasSkipped };
    if (hasClockJumped && this.state === "connected") this._ping(); // now() may have stood still while the device slept
    if (wasSkipped) return;
    this._expireCalls();
    if (this.state === "connected") this._watchSilence(this._link);
    else if (this._link) this._watchLogin(this._link);
    if (this._next) this._watchLogin(this._next);
  }

  _expireCalls() {
    for (const call of this._calls.filter((c) => c.deadline <= now())) {
      const why = this._failure ? `; the last connection failed: ${this._failure.message}` : "";
      this._settle(call, call.refusal || new GamedError("timeout", `no answer to ${call.topic} ${call.event}${why}`));
    }
    for (const room of this._rooms.values()) room._expireWaits();
    this._flush();
  }

  _watchLogin(link) {
    const isOpening = link === this._next;
    const isBlocked = isOpening && !this._book.isGiven(link.address) && now() - link.begun > LEARNED_MS;
    const isQueued = link.address === this._brokenAt; // a dead node would refuse, so this is a proxy or a busy node
    const isSilent = this._wasInPlay && !isQueued && !link.received && now() - link.begun > FIRST_FRAME_MS * 2 ** this._silentAttempts;
    if (isSilent) this._silentAttempts++;
    if (!isBlocked && !isSilent && now() - (link.received || link.dialled) <= CONNECT_MS) return;
    if (link.socket) this._reconnect(link, new GamedError("connect", `${link.address}: no answer in time`));
    else this._reconnect(link, new GamedError("token", "no token came in time"));
  }

  _watchSilence(link) {
    const isWaiting = !(link.pulse > 0) && this._calls.some((call) => call.isSent); // a promise decides alone
    const overdue = link.pulse > 0 ? now() - link.received - link.pulse : 0;
    const hasBrokenPromise = overdue > PULSE_LIMIT_MS && now() - link.pinged > PULSE_PONG_MS;
    if (link.silence) {
      if (now() - link.received > 2 * link.heartbeat) this._reconnect(link, link.silence);
    } else if (!link.pinged) {
      const isQuiet = now() - link.heard > (isWaiting ? SILENCE_MS : link.heartbeat);
      if (isQuiet || overdue > PULSE_PING_MS || now() - link.wrote > KEEPALIVE * link.heartbeat) this._ping();
    } else if (hasBrokenPromise || now() - link.pinged > (isWaiting ? PATIENCE_MS : link.heartbeat)) {
      link.silence = new GamedError("connect", `${link.address}: the server is silent`);
      this._planDial(link, link.silence);
      this._emit("silent", true);
    }
  }

  _ping() {
    this._link.pinged = now();
    this._pace.charge();
    this._send([PING, Math.round(now())]);
  }

  // The server read its clock between PING and PONG. A slow PONG may have waited for the app, so it is measured a second time, and it
  // moves a known clock no further than these two moments demand.
  _pong(sent, serverTime) {
    const link = this._link;
    const roundTrip = Math.max(now() - sent, 0);
    const isSlow = roundTrip > SLOW_PONG_MS;
    link.isInDoubt = isSlow && !link.isInDoubt;
    if (link.isInDoubt) this._ping();
    else this.latency = roundTrip;
    if (typeof serverTime !== "number") return;
    const most = serverTime - sent;
    if (isSlow && this._hasClock) this._clock = Math.min(Math.max(this._clock, most - roundTrip), most);
    else this._clock = most - Math.min(roundTrip, SLOW_PONG_MS) / 2;
    this._hasClock = true;
  }

  // ---- frames ----

  // Any bytes show that the node is alive: on a slow link one frame can take many seconds.
  _noteLife() {
    const link = this._link;
    link.heard = link.received = now();
    link.pinged = this._silentAttempts = 0;
    if (!link.silence) return;
    link.silence = null;
    this._cancelDial();
    this._emit("silent", false);
  }

  _receive(data) {
    const link = this._link;
    this._noteLife();
    if (this._link !== link) return; // a listener has closed the client
    this._noteSuspension();
    try {
      const [kind, ...fields] = this._codec.decode(data);
      if (kind === WELCOME) this._welcome(fields[0]);
      else if (kind === REPLY) this._reply(...fields);
      else if (kind === PUSH) this._push(...fields);
      else if (kind === PING) this._send([PONG, fields[0]]);
      else if (kind === PONG && typeof fields[0] === "number") this._pong(...fields);
      else if (kind === PULSE) link.pulse = fields[0];
      else if (kind === GOAWAY) this._goaway(fields[0]);
    } catch (error) {
      if (this._link !== link) return;
      this._reconnect(link, new GamedError("connect", `${link.address} does not speak gamed: ${describe(error)}`));
    }
  }

  _goaway({ code, reason, retry_ms: wait, addrs }) {
    const error = new GamedError(code, reason);
    const { guest, token } = this._options;
    // A guest whose stored token has expired is gone, so the page starts as a new one. A client that has played never changes its player.
    const hasNextToken = guest && claimsOf(this.token).role === "guest" ? this.state === "connecting" : typeof token === "function";
    const mayBeLinked = code === "bad_token" && this._openLinks > 0;
    if (code === "expired_token" && hasNextToken) this._expired = this.token;
    else if (wait < 0 && !mayBeLinked) return this._end("lost", error);
    this._book.learn(addrs, this._link.address);
    this._reconnect(this._link, error, wait);
  }

  _welcome(welcome) {
    const { resumed, missed, ended = [], limits = {} } = welcome;
    const link = this._link;
    this._isCutOff = false;
    for (const topic of [...this._seen.keys()]) {
      if (!resumed || missed[topic] !== false) this._seen.delete(topic); // its stream goes on at another offset
    }
    Object.assign(link, { welcomed: now(), heartbeat: welcome.heartbeat_ms || 15000, outstanding: limits.outstanding || 64 });
    this.player = welcome.player;
    this.node = welcome.node;
    this._session = welcome.session;
    this._ref = Math.max(this._ref, welcome.ref || 0);
    this._failure = null;
    this._pace.setLimits(limits);
    this._book.learn(welcome.addrs, link.address, welcome.owner);
    const endedUnseen = []; // their push "ended" is among those that the server does not have any more
    for (const room of [...this._rooms.values()].reverse()) {
      const isMember = room.topic in missed || ended.includes(room.topic); // until the push "ended", which follows
      if (room._isMember && !isMember && missed[""]) endedUnseen.push(room);
      else this._restore(room, resumed, isMember);
    }
    this.state = "connected";
    this._ping();
    this._flush();
    for (const room of endedUnseen) this._endMembership(room, "ended");
    if (this._hasEnded()) return; // a handler has closed the client
    this._emit("connected", { resumed, node: welcome.node, degraded: welcome.degraded });
  }

  _reply(ref, status, payload) {
    const call = this._calls.find((c) => c.ref === ref && c.isSent);
    if (!call) return; // it had timed out
    if (status === "ok") this._settle(call, null, payload);
    else this._refused(call, new GamedError(status, payload && payload.message), payload && payload.retry_ms);
    this._flush();
  }

  _push(topic, offset, event, payload) {
    if (offset > 0 && !this._endedRooms.has(topic)) {
      if (event !== "state" && offset <= this._seen.get(topic)) return; // a replay may overlap
      this._seen.set(topic, offset);
    }
    if (!topic && event === "degraded" && payload && payload.cut_off) this._isCutOff = true;
    if (event === "state") {
      // The server repeats its first answer to a join of an earlier connection. This state is newer.
      for (const call of this._calls) {
        if (call.topic === topic && call.attempt < this._attempt) call.isOutdated = true;
      }
    }
    this._emit("push", { topic, event, payload });
    // The player's own stream has the topic "". Its payload says which topic it is about.
    const subject = topic || (payload && payload.topic);
    const room = this._rooms.get(subject) || this._endedRooms.get(subject);
    if (!room) return;
    if (topic && isSyncPush(event, payload)) room._sync(payload);
    else if (!topic && event === "ended" && payload.reason) this._endMembership(room, payload.reason);
    else room._deliver(event, payload);
  }

  _emit(event, detail) {
    for (const listener of this._listeners.get(event) || []) guard(listener, detail);
  }

  // Reports a failure that no call of the app would return.
  _report(error) {
    if (this._hasEnded()) return;
    if ((this._listeners.get("error") || []).length) this._emit("error", error);
    else console.error("gamed:", error);
  }

  // ---- calls ----

  _begin(topic, event, payload, { timeout, handlers }) {
    return new Promise((resolve, reject) => {
      const call = this._prepare(topic, event, payload, timeout);
      Object.assign(call, { resolve, reject, handlers });
      if (event === "join" || event === "leave") this._noteWish(call, payload !== undefined);
      this._calls.push(call);
      this._flush();
    });
  }

  _prepare(topic, event, payload = {}, timeout = this._timeout()) {
    if (this._hasEnded()) throw new GamedError("closed", `the client has ended: ${this._failure.message}`);
    // The server ends the session of a client that sends such frames.
    if (typeof topic !== "string" || typeof event !== "string") throw new GamedError("invalid", "topic and event must be strings");
    const body = this._codec.body(topic, event, payload);
    const size = byteLength(body);
    if (size > FRAME_BYTES) throw new GamedError("frame_too_large", "a call has 64 KB at most");
    this._noteSuspension();
    const deadline = now() + timeout;
    // unknownSends counts the sends that the server may have executed. deadline includes credit for the current series of gaps.
    const timing = { retryAt: 0, deadline, unsentDeadline: deadline, unknownSends: 0, credit: 0 };
    return { topic, event, body, size, ref: 0, isSent: false, ...timing, resolve() {}, reject() {} };
  }

  // Sends what waits, in the app's order and as fast as the server's limits allow. Nothing passes a refused call until that is answered.
  _flush() {
    if (this.state !== "connected") return;
    this._noteSuspension();
    const heldTopics = new Set();
    const open = this._calls.filter((call) => call.isSent);
    let bytes = open.reduce((sum, call) => sum + call.size, 0);
    let wakeAt = Infinity;
    for (let i = 0; i < this._calls.length; i++) {
      const call = this._calls[i];
      if (!call.unknownSends && call.deadline <= now()) continue; // the next tick fails it
      if (!call.isSent && !heldTopics.has(call.topic)) {
        if (call.retryAt > now()) {
          wakeAt = Math.min(wakeAt, call.retryAt);
        } else if (this._pace.freeAt() > now()) {
          wakeAt = Math.min(wakeAt, this._pace.freeAt());
          break;
        } else if (call.isCast) {
          this._beginCastBatch();
          this._transmit(this._calls.splice(i--, 1)[0]);
        } else if (open.length >= this._link.outstanding || bytes + call.size > OPEN_BYTES) {
          break;
        } else {
          if (!open.length) this._link.heard = now(); // silence counts from the first open call
          this._transmit(call);
          open.push(call);
          bytes += call.size;
        }
      }
      if (call.refusal && HOLDS_ALL.includes(call.refusal.code)) break;
      if (call.refusal) heldTopics.add(call.topic);
    }
    clearTimeout(this._flushTimer);
    if (wakeAt < Infinity) this._flushTimer = setTimeout(() => this._flush(), Math.ceil(wakeAt - now()));
  }

  // Makes way for a new cast. Before the first WELCOME, a cast that waits is no sign of too many.
  _dropStaleCast({ topic, event }) {
    const casts = this._calls.filter((call) => call.isCast);
    const replaced = this.state === "connected" && casts.find((cast) => !cast.isInBatch && cast.topic === topic && cast.event === event);
    if (!replaced && casts.length < MAX_WAITING_CASTS) return;
    this._calls.splice(this._calls.indexOf(replaced || casts[0]), 1);
    this.staleCasts++;
  }

  // When a cast is sent, those that wait with it are not replaced any more. Otherwise an app that casts "move" and "aim" in each frame
  // would always have "move" in front, and never send "aim".
  _beginCastBatch() {
    if (this._calls.some((call) => call.isInBatch)) return;
    for (const call of this._calls) call.isInBatch = call.isCast;
  }

  _transmit(call) {
    if (!call.ref && !call.isCast) Object.assign(call, { ref: ++this._ref, attempt: this._attempt });
    call.isSent = true;
    call.unknownSends++;
    this._pace.charge();
    this._write(this._codec.call(call.ref, call.body));
  }

  // Only answers that may be retried have retry_ms. After "internal" the same call would very likely fail again.
  _refused(call, error, retryMS) {
    if (error.code === "rate_limited") this._pace.exhaust();
    if (NOT_EXECUTED.includes(error.code)) call.unknownSends--;
    if (!call.unknownSends) Object.assign(call, { deadline: call.unsentDeadline, credit: 0 });
    const mayRetry = typeof retryMS === "number" && error.code !== "internal";
    const retryAt = now() + retryMS * (1 + Math.random() / 4);
    if (mayRetry && retryAt < call.deadline) Object.assign(call, { isSent: false, refusal: error, retryAt });
    else this._settle(call, error);
  }

  // Ends a call. The bookkeeping comes first, because a handler may call the client.
  _settle(call, error, answer) {
    if (!this._calls.includes(call)) return;
    this._calls.splice(this._calls.indexOf(call), 1);
    if (error) call.reject(error);
    else call.resolve(answer);
    if (call.room) this._noteOutcome(call, error, answer);
  }

  // ---- rooms ----

  // Notes a join or leave when the app asks for it. So the app's newest wish counts, whichever answers are still on their way.
  _noteWish(call, hasPayload) {
    const isJoin = call.event === "join";
    if (isJoin) this._endedRooms.delete(call.topic);
    if (isJoin && !this._rooms.has(call.topic)) this._rooms.set(call.topic, new Room(this, call.topic));
    const room = (call.room = this._rooms.get(call.topic));
    if (!room) return;
    if (!isJoin) room._join = null;
    else if (!hasPayload && room._join) Object.assign(call, room._join);
    if (isJoin && !room._isWanted) room._listeners.clear(); // a leave has ended the earlier joins
    if (call.handlers) room._listeners.add(call);
    room._isWanted = isJoin;
    // This event is private to react.js. The handlers of a join hear nothing of the app's own leave.
    if (!isJoin) this._emit("_left", { topic: call.topic, error: new GamedError("left", `you have left ${call.topic}`) });
  }

  _noteOutcome(call, error, answer) {
    const room = call.room;
    const hasJoined = !error && call.event === "join";
    if (error) room._listeners.undo(call);
    else room._isMember = hasJoined;
    if (!room._isMember) this._seen.delete(room.topic);
    if (hasJoined && room._isWanted) room._join = { body: call.body, size: call.size };
    if (hasJoined && !call.isOutdated) {
      this._seen.set(room.topic, (answer && answer.offset) || 0);
      if (room._isWanted) room._deliver("state", answer);
    } else if (!room._isMember && !this._calls.some((other) => other.room === room)) {
      this._rooms.delete(room.topic);
      room._endWaits(error);
      room._listeners.delete(call.handlers); // their join reports the error
      if (error && room._isWanted) room._deliver("lost", error);
    }
  }

  // Forgets a room whose membership the server has ended, and tells the app. If a join or leave is open, its answer decides.
  _endMembership(room, reason) {
    if (this._rooms.get(room.topic) !== room) return;
    room._isMember = false;
    this._seen.delete(room.topic);
    if (this._calls.some((call) => call.room === room)) return;

    this._rooms.delete(room.topic);
    this._endedRooms.set(room.topic, room);
    if (this._endedRooms.size > MAX_ENDED_ROOMS) this._endedRooms.delete(this._endedRooms.keys().next().value);
    room._ending = new GamedError(reason, `the membership in ${room.topic} is over: ${reason}`);
    room._endWaits(room._ending);
    if (room._isWanted) room._deliver("lost", room._ending);
  }

  // Makes the session of a new connection agree with the app's wish for a room.
  _restore(room, isResumed, isMember) {
    const open = this._calls.filter((call) => call.room === room);
    room._isMember = isMember;
    if (!isResumed) {
      // The server refuses the refs of a lost session. A new session has left every room, and a join can be repeated as a new call.
      for (const call of open) {
        if (call.event === "leave") this._settle(call, null, {});
        else if (!room._isWanted) this._settle(call, new GamedError("session_lost", "the session ended before the answer came"));
        else Object.assign(call, { ref: 0, unknownSends: 0, unsentDeadline: call.deadline, attempt: undefined, isOutdated: false });
      }
    }
    if (isMember || open.length) return;
    if (!room._isWanted) {
      this._rooms.delete(room.topic);
      return room._endWaits();
    }
    const rejoin = { ...this._prepare(room.topic, "join"), ...room._join, room, isRejoin: true };
    this._calls.unshift(rejoin); // before the calls that need it
  }
}

/** A topic that the player has joined. */
export class Room {
  constructor(client, topic) {
    this.topic = topic;
    this.state = null; // the synchronized state; in other games what join or the last `state` event said
    this._client = client;
    this._listeners = new TopicListeners();
    this._isWanted = true; // the app's last word was join, not leave
    this._isMember = false; // as far as the server has answered
    this._join = null; // the join that the server accepted, to be repeated in a new session
    this._ending = null; // why the server has ended the membership
    this._mirror = new Mirror();
    this._isAsking = false; // for the whole view
    this._waits = []; // of joins, for the first view
    this._viewDeadline = 0; // for those joins; each part of the view extends it
    this._viewCredit = 0; // what that deadline includes for the current series of gaps
    this._viewStarts = 0; // how often a view in several parts has begun since then
  }

  call(event, payload) {
    return this._client.call(this.topic, event, payload);
  }

  cast(event, payload) {
    return this._client.cast(this.topic, event, payload);
  }

  leave() {
    return this._client.call(this.topic, "leave");
  }

  _deliver(event, payload) {
    if (event === "state" && isSynced(payload)) return; // the whole view follows
    if (event === "state") this.state = payload;
    this._listeners.notify(event, payload);
  }

  _sync(push) {
    if (!this._isWanted) return;
    if (!this._mirror.fits(push)) return this._askForView();
    const changes = this._mirror.take(push);
    if (!changes) return this._extendWaits(push);
    this.state = this._mirror.view;
    this._endWaits();
    if (push.from === undefined) this._deliver("state", this.state);
    this._deliver("sync", { state: this.state, changes });
  }

  _askForView() {
    if (this._isAsking || this._ending) return;
    this._isAsking = true;
    const report = ({ code, message }) => this._client._report(new GamedError(code, `resynchronize ${this.topic}: ${message}`));
    this.call("sync")
      .catch(report)
      .then(() => (this._isAsking = false));
  }

  _awaitView() {
    if (this._mirror.view || !this._isWanted) return undefined;
    if (this._ending) throw this._ending;
    if (this._client._hasEnded()) throw this._client._failure;
    this._restartViewDeadline();
    this._viewStarts = 0;
    return new Promise((resolve, reject) => this._waits.push((error) => (error ? reject(error) : resolve())));
  }

  _extendWaits({ part }) {
    if (!part) this._viewStarts++;
    if (this._viewStarts <= MAX_VIEW_STARTS) this._restartViewDeadline();
  }

  _restartViewDeadline() {
    this._viewDeadline = now() + this._client._timeout();
    this._viewCredit = 0;
  }

  _expireWaits() {
    if (!this._waits.length || this._viewDeadline > now()) return;
    this._endWaits(new GamedError("timeout", `the state of ${this.topic} did not come`));
  }

  _endWaits(error) {
    for (const end of this._waits.splice(0)) end(error);
  }
}

// The handlers of a topic's joins. An object that was passed to several joins gets each event once.
class TopicListeners {
  constructor() {
    this._entries = new Map(); // handlers → { joins }, the number of their joins that have not failed
  }

  get size() {
    return this._entries.size;
  }

  add(join) {
    join.listener = this._entries.get(join.handlers) || { joins: 0 };
    join.listener.joins++;
    this._entries.set(join.handlers, join.listener);
  }

  // Reverts `add` for a join that has failed.
  undo({ handlers, listener }) {
    if (!listener || this._entries.get(handlers) !== listener) return;
    listener.joins--;
    if (!listener.joins) this.delete(handlers);
  }

  delete(handlers) {
    this._entries.delete(handlers);
  }

  clear() {
    this._entries.clear();
  }

  // A handler may add or remove others. Neither kind gets the current event.
  notify(event, payload) {
    for (const handlers of [...this._entries.keys()]) {
      if (this._entries.has(handlers) && handlers[event]) guard((value) => handlers[event](value), payload);
    }
  }
}

// ---- synchronized state: see docs/reference/protocol.md ----

const isSynced = (answer) => Boolean(answer && answer[".sync"]);
const isSyncPush = (event, payload) => event === "sync" && payload && Array.isArray(payload.changes) && "to" in payload;

// The client's copy of a room's view. A sync copies the objects along each changed path and shares the rest, because frameworks such as
// React detect changes by identity.
class Mirror {
  constructor() {
    this.view = null;
    this._version = null;
    this._parts = []; // the pushes of a sync whose last part has not come yet
    this._copies = new Set(); // the objects that the current sync has made; the app has not seen them, so they may be changed
  }

  fits({ from, to, part }) {
    if (part) return part === this._parts.length && to === this._parts[0].to && from === this._parts[0].from;
    this._parts = [];
    return from === undefined || from === this._version;
  }

  // Takes a push that fits. Returns the paths of the values that have changed, or null if more parts have to come.
  take(push) {
    this._parts.push(push);
    if (push.more) return null;
    const changes = this._parts.splice(0).flatMap((part) => part.changes);
    const paths = changes.flatMap((change) => (change.length === 3 ? this._putRows(...change) : [this._put(...change)]));
    this._copies.clear();
    this._version = push.to;
    return push.from === undefined ? [[]] : paths;
  }

  _at(path) {
    return path.reduce((value, step) => value[step], this.view);
  }

  // Sets a value, or deletes it if there is none.
  _put(path, value) {
    this.view = path.length ? this._withValue(this.view, path, value) : value;
    return path;
  }

  _withValue(original, [step, ...rest], leaf) {
    const parent = this._writable(original);
    const value = rest.length ? this._withValue(parent[step], rest, leaf) : leaf;
    if (value === undefined && Array.isArray(parent)) parent.splice(step, 1);
    else if (value === undefined) delete parent[step];
    // An assignment would not do: a player may have the name __proto__.
    else Object.defineProperty(parent, step, { value, writable: true, enumerable: true, configurable: true });
    return parent;
  }

  _writable(original) {
    if (this._copies.has(original)) return original;
    const copy = Array.isArray(original) ? original.slice() : Object.fromEntries(Object.entries(original));
    this._copies.add(copy);
    return copy;
  }

  _putRows(path, fields, rows) {
    const parent = this._at(path);
    const keys = Array.isArray(parent) ? null : Object.keys(parent).sort((a, b) => a.length - b.length || (a < b ? -1 : 1));
    const paths = [];
    for (let i = 0, place = 0; i < rows.length; ) {
      place += rows[i++];
      for (const field of fields) paths.push(this._put([...path, keys ? keys[place] : place, ...field], rows[i++]));
    }
    return paths;
  }
}

// Decides where to connect. Each round has the addresses that the app gave, and then one that the server named. Behind a proxy only the
// given ones work, and each attempt at another one costs seconds.
class AddressBook {
  constructor(given) {
    this._given = given;
    this._learned = [];
    this._round = [...given];
    this._tried = new Set(); // learned addresses that have had their turn
    this._isLearnedDue = true; // a learned address follows this round
  }

  given(turn) {
    return this._given[turn % this._given.length];
  }

  isGiven(address) {
    return this._given.includes(address);
  }

  // `from` is the address of the node that names the others. A client that came by TLS wants TLS there, too.
  // The player's owner comes first: a call through it saves two hops.
  learn(addresses, from, owner) {
    const scheme = from.startsWith("tls://") ? "tls://" : "";
    const isUsable = (a) => a && (isSecure(a) || !isSecure(from));
    const usable = (list) => list.map((a) => tryNormalize(a.includes("://") ? a : scheme + a)).filter(isUsable);
    const named = usable(addresses || []);
    // When all nodes are restarted one after the other, the first half was restarted already.
    const half = Math.ceil(named.length / 2);
    if (named.length) this._learned = [...usable(owner ? [owner] : []), ...shuffle(named.slice(0, half)), ...shuffle(named.slice(half))];
  }

  // Begins a round after a connection to `last` has ended. A node that went silent would only cost another timeout.
  startOver(last, isSilent) {
    const known = this._learned.filter((a) => this.isGiven(a));
    const others = [...new Set([...known, ...shuffle([...this._given])])].filter((a) => a !== last);
    const again = this.isGiven(last) && !isSilent ? [last] : [];
    this._round = [...others, ...again];
    this._tried = new Set([last]);
    this._isLearnedDue = true;
  }

  startWithGiven() {
    this._round = [...this._given];
    this._isLearnedDue = true;
  }

  peek() {
    if (this._round.length) return this._round[0];
    const learned = this._isLearnedDue ? this._takeLearned() : undefined;
    this._isLearnedDue = !learned;
    this._round = learned ? [learned] : [...this._given];
    return this._round[0];
  }

  next() {
    this.peek();
    return this._round.shift();
  }

  _takeLearned() {
    const candidates = this._learned.filter((a) => !this.isGiven(a));
    if (candidates.every((a) => this._tried.has(a))) this._tried.clear();
    const address = candidates.find((a) => !this._tried.has(a));
    this._tried.add(address);
    return address;
  }
}

// Keeps the client below the server's rate. It uses half of the burst, because the network may deliver frames closer together.
class Pace {
  constructor() {
    this._interval = this._window = this._usedUntil = 0; // in ms
  }

  setLimits({ rate, burst }) {
    this._interval = rate ? 1000 / rate : 0;
    this._window = this._interval * Math.max(Math.floor((burst || 0) / 2) - 1, 0);
  }

  freeAt() {
    return this._usedUntil - this._window;
  }

  charge() {
    this._usedUntil = Math.max(this._usedUntil, now()) + this._interval;
  }

  exhaust() {
    this._usedUntil = Math.max(this._usedUntil, now() + this._window + this._interval);
  }
}

// Runs a function of the app. Its exception is printed, and does not stop the client.
function guard(handler, value) {
  const report = (error) => (typeof reportError === "function" ? reportError(error) : console.error("gamed: a handler failed:", error));
  try {
    const result = handler(value);
    if (result instanceof Promise) result.catch(report);
  } catch (error) {
    report(error);
  }
}

function describe(cause) {
  const text = (cause && (cause.message || cause.code)) || String(cause);
  return cause && cause.cause ? `${text}: ${describe(cause.cause)}` : text; // Node's fetch says no more than "failed" itself
}

function shuffle(list) {
  for (let i = list.length - 1; i > 0; i--) {
    const j = Math.floor(Math.random() * (i + 1));
    [list[i], list[j]] = [list[j], list[i]];
  }
  return list;
}

// ---- transports: each carries whole frames ----

const isWeb = (address) => /^wss?:\/\//.test(address);
const isSecure = (address) => /^(wss|tls):\/\//.test(address);

const SCHEMES = new Map(Object.entries({ tcp: "", tls: "tls://", ws: "ws://", wss: "wss://", http: "ws://", https: "wss://" }));
const ADDRESS = /^(?:(\w+):\/\/)?(?:[^/?#]*@)?(\[[^\]]+\]|[^:/?#]+)(?::(\d+))?(\/[^?#]*)?(?:[?#].*)?$/;

// Returns the address with the scheme ws, wss, tls or none, or "" if it is invalid.
function tryNormalize(address) {
  const [isValid, scheme = "tcp", , port, path = "/"] = ADDRESS.exec(address) || [];
  if (path !== "/" && !/^\w+:\/\//.test(address)) return ""; // a URL that has lost its scheme, which may have been https
  if (!isValid || !SCHEMES.has(scheme.toLowerCase()) || port > 65535) return "";
  return SCHEMES.get(scheme.toLowerCase()) + String(address).replace(/^\w+:\/\/|#.*/g, "");
}

function normalize(address) {
  const normal = tryNormalize(address);
  if (!normal) throw new Error(`invalid address "${address}": use HOST:PORT, or a URL with https, http, wss, ws, tls or tcp`);
  return normal;
}

// Returns the parts of a normalized address. Without a port, TCP uses gamed's, and WebSocket that of HTTP.
function parse(address) {
  const [, , host, port = isWeb(address) ? "" : "7300", path = ""] = ADDRESS.exec(address);
  const [query = ""] = /\?.*/.exec(address) || [];
  return { address, host, port, path, query, isWeb: isWeb(address), isSecure: isSecure(address) };
}

// A node accepts WebSocket on its TCP port, so HOST:PORT and tls://HOST:PORT also work on a platform without TCP.
function webAddress(address) {
  if (isWeb(address)) return address;
  const { host, port } = parse(address);
  return `${isSecure(address) ? "wss" : "ws"}://${host}:${port}`;
}

function claimsOf(token) {
  const text = fromBase64URL(String(token).split(".")[1] || "");
  try {
    return JSON.parse(text) || {};
  } catch {
    return {}; // it is no JWT
  }
}

// The age from which a guest's token is renewed, in milliseconds: a day, or half of its lifetime if that is less.
function renewalInterval(token) {
  const { iat, exp } = claimsOf(token);
  return exp >= iat ? Math.min(MAX_RENEWAL_INTERVAL_MS, (exp - iat) * 500) : MAX_RENEWAL_INTERVAL_MS;
}

function isOldGuestToken(token) {
  const { role, iss, iat } = claimsOf(token);
  return role === "guest" && !iss && Date.now() - iat * 1000 > renewalInterval(token);
}

// The client's access to the network in a browser. gamed-node.js has another. A target is what `parse` returns.
const WEB_NETWORK = { dial: dialWebSocket, post };

async function post({ host, port, path, isSecure }, request) {
  const response = await fetch(`${isSecure ? "https" : "http"}://${host}${port && ":" + port}${path}`, { method: "POST", ...request });
  return { status: response.status, text: await response.text() };
}

// A browser shows only whole messages, so this never calls on.bytes.
function dialWebSocket({ address }, on) {
  const socket = new WebSocket(webAddress(address));
  socket.binaryType = "arraybuffer";
  socket.onopen = () => on.open();
  socket.onmessage = ({ data }) => on.frame(typeof data === "string" ? data : new Uint8Array(data));
  socket.onerror = (event) => on.close(event.error || event.message || "the WebSocket failed; see the console and the server's log");
  socket.onclose = (event) => on.close(`the WebSocket was closed with status ${event.code}`);
  return { write: (data) => socket.readyState === 1 && socket.send(data), close: () => socket.close() };
}

// ---- codecs ----
//
// `body` encodes what follows a call's ref, and `call` puts the ref in front. So the app may change its payload after the call.

const toUTF8 = (text) => new TextEncoder().encode(text);

// Returns the size of bytes, or of a text in UTF-8.
function byteLength(data) {
  if (typeof data !== "string") return data.length;
  let length = 0;
  for (const character of data) {
    const code = character.codePointAt(0);
    length += code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
  }
  return length;
}

// Older versions of React Native have neither atob nor btoa.
const ALPHANUMERIC = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
const BASE64 = ALPHANUMERIC + "+/";
const BASE64_URL = ALPHANUMERIC + "-_";

function toBase64(bytes) {
  let text = "";
  for (let bit = 0; bit < 8 * bytes.length; bit += 6) {
    const pair = (bytes[bit >> 3] << 8) | (bytes[(bit >> 3) + 1] || 0);
    text += BASE64[(pair >> (10 - (bit % 8))) & 63];
  }
  return text.padEnd(4 * Math.ceil(text.length / 4), "=");
}

// Decodes unpadded base64url, as in a JWT. The result has one character for each byte.
function fromBase64URL(digits) {
  let text = "";
  for (let bit = 0; bit + 8 <= 6 * digits.length; bit += 8) {
    const i = Math.floor(bit / 6);
    const pair = (BASE64_URL.indexOf(digits[i]) << 6) | BASE64_URL.indexOf(digits[i + 1]);
    text += String.fromCharCode((pair >> (4 - (bit % 6))) & 255);
  }
  return text;
}

// A number holds every integer up to here. Larger ones are a BigInt.
const MAX_EXACT = 2 ** 53;
const narrow = (n) => (n >= -MAX_EXACT && n <= MAX_EXACT ? Number(n) : n);

// JSON.parse and JSON.stringify cannot keep the digits of a number. So these pass through them as a string behind this mark.
const DIGITS_MARK = "digits" + Math.random().toString(36).slice(2) + ":";
const MARKED_DIGITS = new RegExp(`"${DIGITS_MARK}([^"]*)"`, "g");
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

function parseJSON(text) {
  if (!/[^.\d]\d{16}/.test(text)) return JSON.parse(text);
  const marked = text.replace(STRING_OR_NUMBER, (token) => (/^-?\d{16,}$/.test(token) ? `"${DIGITS_MARK}${token}"` : token));
  const isMarked = (value) => typeof value === "string" && value.startsWith(DIGITS_MARK);
  return JSON.parse(marked, (_, value) => (isMarked(value) ? narrow(BigInt(value.slice(DIGITS_MARK.length))) : value));
}

// The replacer for JSON.stringify. A large number may have been rounded, so it goes as a float, which the server takes for no integer.
function replaceForJSON(key, value) {
  const original = this[key]; // before toJSON, which Node's Buffer has
  if (original instanceof Uint8Array) return toBase64(original);
  if (typeof original === "bigint") return DIGITS_MARK + original;
  return Number.isFinite(value) && Math.abs(value) > MAX_EXACT ? DIGITS_MARK + value.toExponential() : value;
}

const json = {
  encode: (frame) => JSON.stringify(frame),
  decode: parseJSON,
  body: (...fields) => JSON.stringify(fields, replaceForJSON).replace(MARKED_DIGITS, "$1").slice(1),
  call: (ref, body) => `[${CALL},${ref},${body}`,
};

const msgpack = {
  encode: (frame) => Uint8Array.from(pack([], frame)),
  decode: (bytes) => new Unpacker(bytes).value(),
  body: (...fields) => Uint8Array.from(fields.reduce(pack, [])),
  call: (ref, body) => Uint8Array.from([...pack([0x95, CALL], ref), ...body]),
};

// Appends a value as msgpack to a list of bytes. It takes what JSON.stringify takes, a BigInt, and a Uint8Array as binary data.
function pack(out, value) {
  if (value === null || value === undefined) out.push(0xc0);
  else if (typeof value === "boolean") out.push(value ? 0xc3 : 0xc2);
  else if (typeof value === "number") packDouble(out, value);
  else if (typeof value === "bigint") packBigInt(out, value);
  else if (typeof value === "string") packBytes(out, toUTF8(value), 0xa0, 32, 0xda);
  else if (value instanceof Uint8Array) packBytes(out, value, 0, 0, 0xc5);
  else if (typeof value !== "object") throw new TypeError(`a payload cannot hold a ${typeof value}`);
  else if (typeof value.toJSON === "function") pack(out, value.toJSON());
  else if (Array.isArray(value)) Array.from(value).reduce(pack, packLength(out, value.length, 0x90, 16, 0xdc));
  else {
    const entries = Object.entries(value).filter((entry) => entry[1] !== undefined);
    entries.flat().reduce(pack, packLength(out, entries.length, 0x80, 16, 0xde));
  }
  return out;
}

function packDouble(out, n) {
  if (!Number.isSafeInteger(n)) packNumber(out, "Float64", 8, n, 0xcb);
  else if (n >= -32 && n < 128) out.push(n & 0xff);
  else if (Math.abs(n) < 2 ** 15) packNumber(out, "Int16", 2, n, 0xd1);
  else if (Math.abs(n) < 2 ** 31) packNumber(out, "Int32", 4, n, 0xd2);
  else packNumber(out, "BigInt64", 8, BigInt(n), 0xd3);
}

function packBigInt(out, n) {
  if (n === BigInt.asIntN(64, n)) packNumber(out, "BigInt64", 8, n, 0xd3);
  else if (n === BigInt.asUintN(64, n)) packNumber(out, "BigUint64", 8, n, 0xcf);
  else throw new GamedError("invalid", "an integer has 64 bits at most");
}

function packNumber(out, type, size, n, ...head) {
  const view = new DataView(new ArrayBuffer(size));
  view["set" + type](0, n);
  out.push(...head, ...new Uint8Array(view.buffer));
  return out;
}

// Lengths below `shortLimit` fit into the first byte. `long` is the first byte for 16 bits, and the next code is that for 32 bits.
function packLength(out, n, short, shortLimit, long) {
  if (n >= shortLimit) return n < 2 ** 16 ? packNumber(out, "Uint16", 2, n, long) : packNumber(out, "Uint32", 4, n, long + 1);
  out.push(short | n);
  return out;
}

function packBytes(out, bytes, ...head) {
  packLength(out, bytes.length, ...head);
  for (const byte of bytes) out.push(byte);
}

// The msgpack codes that a number follows: what the number means, its type in DataView, and its size.
const NUMBERED = {
  0xc4: ["bytes", "Uint8", 1], 0xc5: ["bytes", "Uint16", 2], 0xc6: ["bytes", "Uint32", 4],
  0xca: ["self", "Float32", 4], 0xcb: ["self", "Float64", 8],
  0xcc: ["self", "Uint8", 1], 0xcd: ["self", "Uint16", 2], 0xce: ["self", "Uint32", 4], 0xcf: ["self", "BigUint64", 8],
  0xd0: ["self", "Int8", 1], 0xd1: ["self", "Int16", 2], 0xd2: ["self", "Int32", 4], 0xd3: ["self", "BigInt64", 8],
  0xd9: ["text", "Uint8", 1], 0xda: ["text", "Uint16", 2], 0xdb: ["text", "Uint32", 4],
  0xdc: ["array", "Uint16", 2], 0xdd: ["array", "Uint32", 4], 0xde: ["map", "Uint16", 2], 0xdf: ["map", "Uint32", 4],
};

class Unpacker {
  constructor(bytes) {
    this._rest = bytes;
  }

  value() {
    const [code] = this._take(1);
    if (code < 0x80) return code;
    if (code >= 0xe0) return code - 256;
    if (code < 0x90) return this.map(code & 15);
    if (code < 0xa0) return this.array(code & 15);
    if (code < 0xc0) return this.text(code & 31);
    if (code === 0xc0) return null;
    if (code === 0xc2 || code === 0xc3) return code === 0xc3;
    if (!NUMBERED[code]) throw new Error(`msgpack code ${code}`);
    const [meaning, type, size] = NUMBERED[code];
    const n = narrow(new DataView(this.bytes(size).buffer)["get" + type](0));
    return meaning === "self" ? n : this[meaning](n);
  }

  bytes(n) {
    return Uint8Array.from(this._take(n));
  }

  text(n) {
    return new TextDecoder("utf-8", { ignoreBOM: true }).decode(this._take(n));
  }

  array(n) {
    const list = [];
    while (list.length < n) list.push(this.value());
    return list;
  }

  map(n) {
    const entries = [];
    while (entries.length < n) entries.push(this.array(2));
    return Object.fromEntries(entries);
  }

  _take(n) {
    if (n > this._rest.length) throw new Error("a msgpack value is cut short");
    const taken = this._rest.subarray(0, n);
    this._rest = this._rest.subarray(n);
    return taken;
  }
}
