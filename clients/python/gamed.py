"""The Python client of gamed: one file, asyncio, no dependencies. Python 3.8 or later.

    async with gamed.connect("localhost:7300", name="ann") as game:
        room = await game.join("chat:lobby", lambda event, payload: print(event, payload))
        await room.call("say", {"text": "hello"})

The connection may break and the node may die. The client then resumes its session on another node and sends its open calls
again. The server executes each of them once, because a call keeps its number (ref). docs/PROTOCOL.md has the details.

All methods belong to the event loop in which `connect` was called. Callbacks are plain functions and must not block.
"""

import asyncio
import inspect
import json
import random
import ssl
import time

__all__ = ["Client", "GamedError", "Room", "connect"]

CONNECT = 8.0  # seconds from dialling to WELCOME; the server may need 5 s of it while a node fails
SILENCE = 2.0  # a server that is silent for so long while a call is open gets a PING …
PATIENCE = 3.0  # … and so much time to answer it
STABLE = 5.0  # a connection that lived so long was a good one: the next reconnect starts without a pause
MAX_PAUSE = 5.0  # the longest pause between two attempts
MAX_LINE = 1 << 20  # bytes of one frame from the server
HELLO_BYTES = 15000  # the server takes 16 KiB; the rest is for the token
FRAME_BYTES = 65500  # the server takes 64 KiB, and ends the session of a client that sends more


class GamedError(Exception):
    """A call that failed. `code` is the server's ("invalid", "too_late", "session_lost", …), "timeout" or "closed"."""

    def __init__(self, code, message=""):
        super().__init__(f"{code}: {message}" if message else code)
        self.code = code


def connect(*addresses, name=None, token=None, session=None, tls=None, timeout=30.0, on_status=None, on_push=None):
    """Returns a client for one player, to be used with `async with`. Addresses are "HOST:PORT" of any nodes.

    name       the player, on a server without authentication
    token      else a JWT, or a function (async too) that returns one; it is called for each connection
    session    "last" continues the player's last session, for apps that were restarted
    tls        True, or an ssl.SSLContext
    timeout    seconds that a call may take, reconnects included; also the limit of the first connect (asyncio.TimeoutError)
    on_status  called with ("connected", {"resumed": …, "node": …}), ("reconnecting", None) and ("lost", GamedError)
    on_push    called with (topic, event, payload) for every push, also those of topics that were not joined here
    """
    return Client(addresses, name, token, session, tls, timeout, on_status, on_push)


class Client:
    def __init__(self, addresses, name, token, session, tls, timeout, on_status, on_push):
        if not addresses:
            raise ValueError("connect: no address")
        if (name is None) == (token is None):
            raise ValueError("connect: give either a name or a token")
        self.player = name or ""
        self.node = ""
        self.state = "connecting"  # then "connected", "reconnecting", and at the end "lost" or "closed"
        self.latency = None  # of the last PING, in seconds
        self._name, self._token, self._session, self._timeout = name, token, session, timeout
        self._tls = ssl.create_default_context() if tls is True else tls
        self._on_status, self._on_push = on_status, on_push
        self._given, self._learned = list(addresses), []  # _learned: the other nodes, as WELCOME and GOAWAY name them
        self._queue, self._address = list(addresses), ""  # where to connect next, and where the client is
        self._attempt = self._ref = 0
        self._calls = []  # open calls in their order
        self._limit = 64  # calls that the server lets us keep open
        self._seen = {}  # topic → offset of the last push
        self._rooms, self._tasks = {}, []
        self._clock = 0.0  # the server's clock minus ours
        self._writer, self._welcomed, self._pinged, self._quiet, self._heartbeat = None, 0.0, 0.0, 0.0, 15.0
        self._end = None  # why the client ended, a GamedError

    async def __aenter__(self):
        self._ready = asyncio.get_running_loop().create_future()
        self._tasks = [asyncio.ensure_future(self._run()), asyncio.ensure_future(self._watch())]
        try:
            await asyncio.wait_for(self._ready, self._timeout)
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, *_):
        await self.close()

    async def close(self):
        """Leaves for good: the session ends, the player leaves all topics."""
        if self._welcomed:
            self._send([9])
            self._welcomed = 0.0
        self._finish("closed", GamedError("closed", "the client was closed"))
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def server_time(self):
        """The server's time in seconds since 1970, as well as the last PING could tell."""
        return time.time() + self._clock

    async def call(self, topic, event, payload=None, timeout=None):
        """Sends an event to a topic and returns the answer. The call survives reconnects; it fails after `timeout` seconds."""
        if self._end:
            raise GamedError("closed", "the client has ended")
        call = _Call(topic, event, {} if payload is None else payload, timeout or self._timeout)
        if len(call.text) > FRAME_BYTES:
            raise GamedError("frame_too_large", "a call has 64 KB at most")
        self._calls.append(call)
        self._flush()
        return await self._outcome(call)

    async def _outcome(self, call):
        try:
            return await asyncio.wait_for(call.answer, call.until - time.monotonic())
        except asyncio.TimeoutError:
            raise call.error or GamedError("timeout", f"no answer to {call.topic} {call.event}") from None
        finally:
            if call in self._calls:
                self._calls.remove(call)
                self._flush()  # a call that waits for the server's limit may go now

    async def join(self, topic, on_event=None):
        """Joins a topic and returns its Room. `on_event(event, payload)` is called for each of its events.

        The event "state" carries the topic's whole state: after the join, and again whenever pushes were missed. The client
        joins again by itself when the session was lost.
        """
        room = self._rooms.setdefault(topic, Room(self, topic))
        room._on_event = on_event
        try:
            await self.call(topic, "join")
        except GamedError:
            self._rooms.pop(topic, None)
            raise
        return room

    # ---- connection ----

    async def _run(self):
        """Connects, reads until the connection ends, and begins again."""
        failures = 0
        while not self._end:
            wait, advised, writer = 0.0, [], None
            self._address = self._queue.pop(0)
            self._attempt += 1
            try:
                reader, writer = await asyncio.wait_for(self._open(), CONNECT)
                self._writer = writer
                while True:
                    deadline = None if self._welcomed else CONNECT
                    line = await asyncio.wait_for(reader.readline(), deadline)
                    if not line.endswith(b"\n"):
                        break  # the connection ended, perhaps in the middle of a frame
                    frame = json.loads(line)
                    if frame[0] == 8:
                        wait, advised = frame[1]["retry_ms"] / 1000, frame[1].get("addrs") or []
                        if wait < 0:
                            return self._finish("lost", GamedError(frame[1]["code"], frame[1].get("reason", "")))
                        break
                    self._receive(frame)
            except (OSError, EOFError, asyncio.TimeoutError, json.JSONDecodeError):
                pass  # like any other end of a connection
            except Exception as error:  # for example of the token function: worth a report, and another attempt
                _report(error)
            finally:
                self._writer = None
                if writer:
                    writer.close()
            if self._welcomed:
                self._status("reconnecting")
                if time.monotonic() - self._welcomed > STABLE:
                    failures = 0
            self._plan(advised)
            self._welcomed = 0.0
            pause = min(MAX_PAUSE, 0.05 * 2**failures) * random.uniform(0.5, 1) if failures else 0
            failures = min(failures + 1, 10)
            await asyncio.sleep(max(wait, pause))

    async def _open(self):
        identity = {"name": self._name}
        if self._token is not None:
            token = self._token() if callable(self._token) else self._token
            identity = {"token": await token if inspect.isawaitable(token) else token}
        host, _, port = self._address.rpartition(":")
        streams = await asyncio.open_connection(host.strip("[]"), int(port), ssl=self._tls, limit=MAX_LINE)
        hello = {"v": 1, **identity, "attempt": self._attempt}
        if self._session:
            hello["session"] = self._session
            if self._ref:
                hello["ref"] = self._ref  # should the session be lost, calls up to this one are not executed again
            hello["seen"], room = {}, HELLO_BYTES
            for topic, offset in self._seen.items():
                room -= len(topic) + 20
                if room > 0:
                    hello["seen"][topic] = offset
        streams[1].write(_line([1, hello]))
        return streams

    def _plan(self, advised):
        """Decides where to connect next. `advised` are the addresses that a GOAWAY named."""
        if not (advised or self._welcomed or not self._queue):
            return
        # When all nodes are restarted one after the other, the first half of the advised ones was restarted already.
        best = advised[: (len(advised) + 1) // 2]
        self._learned = advised or self._learned
        others = self._learned + self._given
        random.shuffle(best)
        random.shuffle(others)
        self._queue = [a for a in dict.fromkeys(best + others) if a != self._address] + [self._address]

    async def _watch(self):
        """Notices a server that is silent, although the connection looks open."""
        while True:
            await asyncio.sleep(0.25)
            now, waits = time.monotonic(), any(c.sent for c in self._calls)
            if not (self._welcomed and self._writer):
                continue
            if self._pinged:
                if now - self._pinged > (PATIENCE if waits else self._heartbeat):
                    self._writer.transport.abort()  # _run sees the end of the connection
            elif now - self._quiet > (SILENCE if waits else self._heartbeat):
                self._ping()

    def _ping(self):
        self._pinged = time.monotonic()
        self._send([6, int(time.time() * 1000)])

    def _send(self, frame):
        if self._writer:
            self._writer.write(_line(frame))

    def _finish(self, state, error):
        if self._end:
            return
        self.state, self._end = state, error
        for call in self._calls:
            if not call.answer.done():
                call.answer.set_exception(error)
        if not self._ready.done():
            self._ready.set_exception(error)
            self._ready.exception()  # close() may have been called before anybody waited
        if state == "lost":
            self._status("lost", error)

    def _status(self, state, detail=None):
        self.state = state
        _guard(self._on_status, state, detail)

    # ---- frames ----

    def _receive(self, frame):
        self._quiet, self._pinged = time.monotonic(), 0.0
        kind = frame[0]
        if kind == 2:
            self._welcome(frame[1])
        elif kind == 4:
            self._reply(*frame[1:4])
        elif kind == 5:
            self._push(*frame[1:5])
        elif kind == 6:
            self._send([7, frame[1] if len(frame) > 1 else None])
        elif kind == 7 and isinstance(frame[1], int):
            now = time.time()
            self.latency = now - frame[1] / 1000
            if len(frame) > 2:
                self._clock = frame[2] / 1000 + self.latency / 2 - now

    def _welcome(self, welcome):
        self.player, self.node, self._session = welcome["player"], welcome["node"], welcome["session"]
        self._welcomed = self._quiet
        self._heartbeat = (welcome.get("heartbeat_ms") or 15000) / 1000
        self._limit = welcome.get("limits", {}).get("outstanding") or 64
        self._learned = welcome.get("addrs") or self._learned
        self._ref = max(self._ref, welcome.get("ref", 0))
        resumed, missed = welcome["resumed"], welcome["missed"]
        self._seen = {topic: offset for topic, offset in self._seen.items() if resumed and not missed.get(topic)}
        for call in self._calls:
            call.sent = False
            if not resumed and call.event == "join":
                call.ref = 0  # the server refuses calls of a lost session; a join can be repeated safely, as a new call
        for topic in list(self._rooms):
            if topic not in missed and not any(c.event == "join" and c.topic == topic for c in self._calls):
                self._seen.pop(topic, None)
                self._calls.insert(0, _Call(topic, "join", {}, self._timeout))  # before the calls that need it
                self._tasks.append(asyncio.ensure_future(self._rejoined(topic, self._calls[0])))
        self._status("connected", {"resumed": resumed, "node": self.node, "degraded": welcome.get("degraded", False)})
        if not self._ready.done():
            self._ready.set_result(None)
        self._ping()
        self._flush()

    async def _rejoined(self, topic, call):
        try:
            await self._outcome(call)
        except GamedError as error:
            self._deliver(topic, "lost", error)
            self._rooms.pop(topic, None)

    def _flush(self):
        """Sends what is to be sent, in order, as far as the server's limit allows."""
        if not (self._welcomed and self._writer):
            return
        count = sum(c.sent for c in self._calls)
        if not count:
            self._quiet = time.monotonic()  # silence counts from the first open call
        for call in self._calls:
            if count >= self._limit:
                return
            if call.sent or call.held:
                continue
            if not call.ref:
                self._ref += 1
                call.ref = self._ref
            call.sent, count = True, count + 1
            self._writer.write(b"[3,%d,%s" % (call.ref, call.text))

    def _reply(self, ref, status, payload):
        call = next((c for c in self._calls if c.ref == ref), None)
        if call is None or call.answer.done():
            return  # it had timed out
        if status != "ok":
            call.error = GamedError(status, payload.get("message", ""))
            retry = payload.get("retry_ms") if status != "internal" else None  # "internal" would very likely fail again
            if retry is None:
                call.answer.set_exception(call.error)
            else:
                call.sent, call.held = False, True
                asyncio.get_running_loop().call_later(retry / 1000 * random.uniform(1, 1.25), self._release, call)
            return
        self._calls.remove(call)
        if call.event == "join":
            self._seen[call.topic] = payload["offset"]
            self._deliver(call.topic, "state", payload)
        elif call.event == "leave":
            self._seen.pop(call.topic, None)
            self._rooms.pop(call.topic, None)
        call.answer.set_result(payload)
        self._flush()

    def _release(self, call):
        call.held = False
        self._flush()

    def _push(self, topic, offset, event, payload):
        if offset > 0:
            if event != "state" and offset <= self._seen.get(topic, 0):
                return  # a replay may overlap
            self._seen[topic] = offset
        _guard(self._on_push, topic, event, payload)
        # The player's own stream has the topic "". Its payload says which topic it is about.
        self._deliver(topic or (isinstance(payload, dict) and payload.get("topic")), event, payload)

    def _deliver(self, topic, event, payload):
        room = self._rooms.get(topic)
        if room:
            if event == "state":
                room.state = payload
            _guard(room._on_event, event, payload)


class Room:
    """A topic that the player has joined. `state` is what join or the last "state" event said."""

    def __init__(self, client, topic):
        self.topic, self.state, self._client, self._on_event = topic, None, client, None

    async def call(self, event, payload=None, timeout=None):
        return await self._client.call(self.topic, event, payload, timeout)

    async def leave(self):
        await self._client.call(self.topic, "leave")


class _Call:
    def __init__(self, topic, event, payload, timeout):
        self.ref, self.sent, self.held, self.error = 0, False, False, None  # ref 0: never sent
        self.topic, self.event, self.text = topic, event, _line([topic, event, payload])[1:]  # text: the frame behind its ref
        self.until = time.monotonic() + timeout
        self.answer = asyncio.get_running_loop().create_future()


def _line(frame):
    return json.dumps(frame, separators=(",", ":"), allow_nan=False).encode() + b"\n"


def _guard(callback, *args):
    """An exception in a callback is reported, and does not stop the client."""
    try:
        if callback:
            callback(*args)
    except Exception as error:
        _report(error)


def _report(error):
    asyncio.get_running_loop().call_exception_handler({"message": f"gamed: {error!r}", "exception": error})
