"""The Python client of gamed: one file, asyncio, no dependencies. Python 3.8 or later.

    async with gamed.connect("localhost:7300", name="ann") as game:
        room = await game.join("chat:lobby", lambda event, payload: print(event, payload))
        await room.call("say", {"text": "hello"})

The connection may break and the node may die. The client then resumes its session on another node and sends its open calls
again. The server executes each of them once, because a call keeps its number (ref). docs/reference/protocol.md has the details.

All methods belong to the event loop in which the client was entered. A callback that is a coroutine function runs as a task.
"""

import asyncio
import base64
import hashlib
import inspect
import itertools
import json
import os
import random
import ssl
import struct
import time
import urllib.parse

__all__ = ["Client", "GamedError", "Room", "connect"]

HELLO, WELCOME, CALL, REPLY, PUSH, PING, PONG, GOAWAY, BYE, PULSE = range(1, 11)

CONNECT = 8.0  # seconds to get a token, to open a socket, and from HELLO to WELCOME; each PULSE of a busy server restarts it
LEARNED = 3.0  # to open a socket to an address that the server named; a firewall may drop the attempt
SILENCE = 2.0  # a server that is silent for so long while a call is open gets a PING …
PATIENCE = 3.0  # … and so much time to answer it
PULSE_PING = 0.25  # when the frame that PULSE has promised is overdue by so much, the server gets a PING …
PULSE_PONG = 1.0  # … and at least so much time to answer it …
PULSE_LIMIT = 1.5  # … until the frame is overdue by so much
FIRST_FRAME = 2.0  # for a player in play, to open a socket, and again for its first frame; doubles after each timeout
STABLE = 5.0  # a connection that lived so long was a good one: the next reconnect starts without a pause
MAX_PAUSE = 5.0  # the longest pause between two attempts
TICK = 0.25  # how often deadlines are checked
STALL = 1.0  # a longer gap between two ticks means that the app has blocked, or the device has slept
KEEPALIVE = 4 / 3  # after so many heartbeats without a frame of its own the client pings: the server's PING may be queued
MAX_VIEW_STARTS = 3  # a view that has begun more often no longer extends its join, which would otherwise never end
ATTEMPT_DELAY = 0.25  # the head start of each IP address of a name over the next (Happy Eyeballs, RFC 8305)
SLOW_PONG = 0.3  # a PONG that takes longer may have waited for the app, not for the network
MAX_INPUT = 1 << 20  # bytes of one frame from the server
WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"  # RFC 6455
FORKED_OFFSET = 2**53 - 1  # no stream reaches it, so the server sends the topic's state
HELLO_BYTES = 15000  # for the token and the offsets; the server takes 16 KiB
MAX_RENEWAL_INTERVAL = 86400  # in seconds
RENEW_TIMEOUT = 5  # up to five round trips of a slow network; less than CONNECT, which ends the attempt
ACCOUNT_RETRY = 1.0  # the pause before a link or an erasure is sent again
FRAME_BYTES = 65500  # the server takes 64 KiB, and ends the session of a client that sends more
OPEN_BYTES = 192 << 10  # of all open calls; the server refuses calls beyond 256 KiB
MAX_WAITING = 1024  # with so many calls in the queue, casts are dropped
MAX_WAITING_CASTS = 64  # beyond that the oldest one is dropped, so that a call waits for about a second at most
MAX_ENDED_ROOMS = 16  # so many rooms still get their last pushes after the membership has ended

# After these refusals all later calls wait. Any other refusal holds back only the calls of its topic: the bank may be down while
# the chat goes on.
HOLDS_ALL = ("rate_limited", "busy", "moved")
NOT_EXECUTED = ("rate_limited", "busy")  # after these refusals a call is as good as unsent

_now = time.monotonic


class GamedError(Exception):
    """A failure. `code` is the server's ("invalid", "too_late", "session_lost", …), or "timeout", "closed", "connect" or "token"."""

    def __init__(self, code, message=""):
        super().__init__(f"{code}: {message}" if message else code)
        self.code = code


def connect(*addresses, **options):
    """Returns a client for one player, to be used with `async with`. Give a name, a token, or guest=True with or without a token.

    addresses  "HOST:PORT" of any nodes, "tls://HOST:PORT", or a URL with https, http, wss or ws behind a web proxy
    name       the player, on a server without authentication
    token      a JWT, or a function (async too) that returns one; it is called for each connection
    guest      True: play as a guest, on a server with --guests. Store `client.token` after each login, and pass it as token too,
               to be the same guest again. If token is empty, or is a guest's and has expired, the client becomes a new guest
    session    "last" continues the player's last session, for apps that were restarted
    tls        True, or an ssl.SSLContext
    msgpack    True: speak msgpack instead of JSON. Frames are smaller, and bytes arrive as bytes, not as base64
    timeout    seconds that a call may take, reconnects included; also the limit of the first connect (asyncio.TimeoutError).
               Once a call has been sent, the time for which the program is suspended does not count
    on_status  called with ("connected", {"resumed": …, "node": …}), ("reconnecting", GamedError) and ("lost", GamedError)
    on_error   called with a GamedError when a connection attempt, a token's renewal or a resynchronization has failed
    on_push    called with (topic, event, payload) for every push, also those of topics that were not joined here
    """
    return Client(addresses, **options)


class Client:
    """One player's session. See `connect`."""

    def __init__(self, addresses, name=None, token=None, guest=False, session=None, tls=None, msgpack=False, timeout=30.0,
                 on_status=None, on_error=None, on_push=None):
        if not addresses:
            raise ValueError("connect: no address")
        if bool(name) == bool(token or guest):
            raise ValueError("connect: give a name, a token, or guest=True with or without a token")
        self.player = name or ""
        self.token = ""  # of the last login; a guest's may be renewed at each
        self._renewal_tried_at = 0
        self._open_links = 0  # calls of link() that have not ended
        self.node = ""
        self.state = "connecting"  # then "connected", "reconnecting", and at the end "lost" or "closed"
        self.latency = None  # of the last PING, in seconds
        self.stale_casts = 0  # how many waiting casts were dropped for newer ones
        self._name, self._token, self._session, self._timeout = name, token, session, timeout
        self._is_guest = guest
        self._tls = tls if isinstance(tls, ssl.SSLContext) else None
        self._on_status, self._on_error, self._on_push = on_status, on_error, on_push
        self._codec = _Msgpack if msgpack else _Json
        for address in addresses:
            if not _normalize(address, tls):
                raise ValueError(f"invalid address {address!r}: use HOST:PORT, or a URL with https, http, wss, ws, tls or tcp")
        self._book = _AddressBook([_normalize(address, tls) for address in addresses])
        self._pace = _Pace()
        self._link = None  # the connection, from HELLO to its end
        self._next = None  # the connection that is being opened. While _link is silent, it is the spare
        self._broken_at = None  # the address of the last connection, unless that fell silent
        self._failure = None  # why the last attempt to connect failed, or why the client has ended
        self._expired = None  # the token that the server called expired
        self._attempt = self._failures = self._ref = 0
        self._was_in_play = False  # the last connection had the promise of a PULSE
        self._silent_attempts = 0  # attempts in a row that brought no frame in time
        self._calls = []  # calls without a final answer and casts that wait, in the app's order
        self._seen = {}  # topic → offset of the last push
        self._is_cut_off = False  # its node has said that it is cut off, so the offsets are valid nowhere else
        self._rooms = {}
        self._ended_rooms = {}  # the oldest first
        self._clock = time.time() - _now()  # the server's time minus _now()
        self._has_clock = False  # a PONG has set it
        self._last_run = _now(), time.time()  # see _note_suspension
        self._woke_at = float("-inf")  # when the last gap between two runs ended
        self._tasks = set()
        self._ready = self._flush_timer = None

    async def __aenter__(self):
        if self._ready or self._has_ended():
            raise RuntimeError("a client can be entered only once: call gamed.connect again")
        self._ready = asyncio.get_running_loop().create_future()
        self._dial_after(0)
        self._start(self._tick())
        try:
            await asyncio.wait([self._ready], timeout=self._timeout)
            if not self._ready.done():
                raise asyncio.TimeoutError(f"no node took the player: {self._failure or 'no answer'}") from self._failure
            if self._ready.result():
                raise self._ready.result()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, *_):
        await self.close()

    async def close(self):
        """Leaves for good: the session ends, the player leaves all topics."""
        if self.state == "connected":
            self._send([BYE])
        self._end("closed", GamedError("closed", "the client was closed"))
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def reconnect(self):
        """Replaces the connection at once, and resumes the session. Call it when the device's network has changed."""
        if self._has_ended() or not self._ready:
            return
        link = self._link
        self._cancel_dial()
        self._hang_up()
        self._failures = 0
        self._book.start_with_given()
        self._dial_after(0)
        if link and link.welcomed:
            self._mark_disconnected(GamedError("connect", "the app has asked for a new connection"))

    def server_time(self):
        """The server's time in seconds since 1970, as well as the last PING could tell."""
        return _now() + self._clock

    async def call(self, topic, event, payload=None, timeout=None):
        """Sends an event to a topic and returns the answer. The call survives reconnects; it fails after `timeout` seconds."""
        return await self._outcome(self._begin(topic, event, payload, timeout))

    def cast(self, topic, event, payload=None):
        """Sends an event that gets no answer. It keeps its place among the calls, and is lost if the connection breaks.

        If it has to wait, a newer cast of the same topic and event replaces it.
        Returns False if it was dropped at once: the client is reconnecting, or 1,024 calls wait.
        """
        if self.state not in ("connecting", "connected") or len(self._calls) >= MAX_WAITING:
            return False
        cast = self._prepare(topic, event, payload)
        cast.is_cast = True
        self._drop_stale_cast(cast)
        self._calls.append(cast)
        self._flush()
        return True

    async def join(self, topic, on_event=None, payload=None):
        """Joins a topic and returns its Room. `on_event(event, payload)` is called for each of its events.

        The event "state" carries the topic's whole state: after the join, and again whenever pushes were missed. When the session
        was lost, the client repeats the join with its payload.

        The event "lost" brings a GamedError: the player is no member any more. Its code is "removed", "closed", "expired", "ended" if
        the reason is unknown, or the code with which the topic refused the repeated join. The room's last pushes may follow.

        If the game synchronizes its state, `room.state` follows it. After each change comes the event "sync" with
        {"state": …, "changes": […]}. A change is the path to a value that was set or deleted; [] is the whole state.
        """
        call = self._begin(topic, "join", payload, None)
        call.room._on_event = on_event
        if _field(await self._outcome(call), ".sync"):
            await call.room._await_view()
        return call.room

    async def link(self, token):
        """Links this guest to an account. The player keeps its name, state and session, and reconnects with `token`, as in `connect`.

        Raises "conflict" if the account has a player already; nothing has changed then. After "timeout" it is safe to call it again.
        """
        self._open_links += 1
        try:
            account = await _token_from(token)
            response = await self._post_account("link", guest=await self._own_token(), account=account)
        finally:
            self._open_links -= 1
        if response.get("keep_login"):
            return
        self._token, self.token, self._is_guest = token, account, False
        if self._link or self._next:
            self._reconnect(self._link or self._next, GamedError("connect", "the guest was linked, and logs in with the account"))

    async def erase(self):
        """Deletes the player in all games. The client ends as "lost". It also works after that, for example for a banned player.

        Raises "forbidden" unless the server has --self-erase. After "timeout" it is safe to call it again.
        """
        await self._post_account("erase", token=await self._own_token())
        self._end("lost", GamedError("kicked", "the account was erased"))

    # ---- account ----

    async def _own_token(self):
        """Returns the token for the next login, or the name. It is empty for a guest who has none yet."""
        if not callable(self._token):
            return self._name or self.token or self._token
        return self.token if self._has_guest_token() else await _token_from(self._token)

    def _has_guest_token(self):
        return self._is_guest and _claims_of(self.token).get("role") == "guest"

    async def _post_account(self, action, **fields):
        """Repeats a request, which is idempotent, until its response is final."""
        deadline = _now() + self._timeout
        for attempt in itertools.count():
            address = self._link.address if self.state == "connected" else self._book.given(attempt)
            try:
                _, body = await asyncio.wait_for(_post(address, self._tls, "/account/" + action, body=json.dumps(fields)), CONNECT)
                response = dict(json.loads(body))
            except Exception as error:  # the socket failed, or a proxy has answered
                response = {"message": repr(error)}
            if "player" in response:
                return response
            if response.get("code") not in (None, "unavailable", "rate_limited"):
                raise GamedError(response["code"], response.get("message"))
            if _now() + ACCOUNT_RETRY > deadline:
                raise GamedError("timeout", f"no answer to {action}: {response.get('message')}")
            await asyncio.sleep(ACCOUNT_RETRY)

    # ---- connection ----

    def _has_ended(self):
        return self.state in ("lost", "closed")

    def _start(self, coroutine):
        task = asyncio.ensure_future(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(_log_if_failed)
        return task

    def _dial_after(self, pause):
        self._next = link = _Link(self._book.next(), _now() + pause)
        link.task = self._start(self._serve(link, pause))

    async def _serve(self, link, pause):
        """Connects, and reads until the connection ends."""
        await asyncio.sleep(pause)
        code = "token"
        try:
            identity = await self._identity(link.address)
            self.token = identity.get("token", "")
            if self.token == self._expired:
                return self._end("lost", GamedError("expired_token", "the token function returned the expired token again"))
            code = "connect"
            link.dialled = link.begun = _now()
            link.socket = await _dial(link.address, self._tls, self._codec, lambda: self._note_life(link))
            self._adopt(link, identity)
            while self._link is link:
                self._receive(self._codec.decode(await link.socket.read()))
        except Exception as error:  # the token function failed, or the socket, or something else than gamed answers there
            if link in (self._link, self._next):
                reason = GamedError(code, f"{link.address}: {error!r}")
                reason.__cause__ = error
                self._reconnect(link, reason)

    async def _identity(self, address):
        if self._name:
            return {"name": self._name}
        token = await self._own_token()
        is_expired_guest = token and token == self._expired and _claims_of(token).get("role") == "guest"
        if self._is_guest and self.state == "connecting" and (not token or is_expired_guest):
            return {"token": await _fetch_guest(address, self._tls)}
        if not token or not isinstance(token, str):
            raise ValueError("the token function returned no text")
        return {"token": await self._renewed(token, address)}

    async def _renewed(self, token, address):
        """Renews a guest's token that is old. Each attempt at the first login tries, because the first address may be dead every day.

        Reconnects try once per interval, so that a dead node does not slow them down.
        """
        if not _is_old_guest_token(token):
            return token
        if self.state != "connecting" and time.time() - self._renewal_tried_at < _renewal_interval(_claims_of(token)):
            return token
        self._renewal_tried_at = time.time()
        try:
            fresh = await asyncio.wait_for(_fetch_guest(address, self._tls, token), FIRST_FRAME if self._was_in_play else RENEW_TIMEOUT)
            if _claims_of(fresh).get("sub") != _claims_of(token).get("sub"):
                raise ValueError("the server returned another guest's token")
            return fresh
        except Exception as error:
            self._report(GamedError("token", f"renew the guest's token at {address}: {error!r}"))
            return token  # the login tells whether it is still valid

    def _report(self, error):
        """Reports a failure that no call of the app would return."""
        _guard(self._on_error or _log, error)

    def _adopt(self, link, identity):
        """Logs in on a socket that has opened. Only now is a silent connection dropped: its node may just be busy (make before break)."""
        silent = self._link
        self._hang_up()
        self._link, self._next = link, None
        link.dialled = link.begun = _now()
        if silent:
            self._mark_disconnected(silent.silence)
        self._say_hello(identity)

    def _say_hello(self, identity):
        self._attempt += 1
        hello = {"v": 1, **identity, "attempt": self._attempt, "pulse": True}
        if self._session:
            hello["session"] = self._session
            if self._ref:
                hello["ref"] = self._ref  # should the session be lost, calls up to this one are not executed again
            hello["seen"], room = {}, HELLO_BYTES - len(self.token)
            for topic, offset in self._seen.items():
                room -= len(json.dumps(topic)) + 20
                if room > 0:
                    hello["seen"][topic] = FORKED_OFFSET if self._is_cut_off else offset
        self._send([HELLO, hello])

    def _send(self, frame):
        self._write(self._codec.encode(frame))

    def _write(self, data):
        self._link.wrote = _now()
        self._link.socket.write(data)

    def _reconnect(self, link, reason, wait=0.0):
        """Drops a connection and plans the next one. `wait` is the pause that the server asked for."""
        self._cancel_dial()
        if link is self._link:
            self._hang_up()
        self._plan_dial(link, reason, wait)
        if link.welcomed:
            return self._mark_disconnected(reason)
        self._failure = reason
        _guard(self._on_error, reason)

    def _plan_dial(self, link, reason, wait=0.0):
        if link.welcomed:
            self._broken_at = None if link.silence else link.address
            self._was_in_play = link.pulse > 0
            if _now() - link.welcomed > STABLE or reason.code == "slow_consumer":
                self._failures = 0
            self._book.start_over(link.address, bool(link.silence))
        elif self._book.peek() != link.address:
            wait = 0.0  # a node that refuses a login speaks only for itself
        pause = min(MAX_PAUSE, 0.05 * 2**self._failures) * random.uniform(0.5, 1) if self._failures else 0.0
        self._failures = min(self._failures + 1, 10)
        self._dial_after(max(wait, pause))

    def _cancel_dial(self):
        link, self._next = self._next, None
        if link:
            link.task.cancel()

    def _mark_disconnected(self, reason):
        self._failure = reason
        self._calls = [call for call in self._calls if call.answer]  # the next WELCOME says which joins are needed
        for call in self._calls:
            call.is_sent = False
        self.state = "reconnecting"
        _guard(self._on_status, self.state, reason)

    def _hang_up(self):
        link, self._link = self._link, None
        if link:
            link.task.cancel()
            if link.socket:
                link.socket.close()

    def _end(self, state, error):
        if self._has_ended():
            return
        self.state = state
        self._failure = error
        self._cancel_dial()
        self._hang_up()
        for task in self._tasks:
            task.cancel()
        for room in self._rooms.values():
            room._end_waits(error)
        self._rooms.clear()
        self._ended_rooms.clear()
        calls, self._calls = self._calls, []
        for call in calls:
            call.finish(error, None)
        if self._ready and not self._ready.done():
            self._ready.set_result(error)
        if state == "lost":
            _guard(self._on_status, state, error)

    # ---- time ----

    def _note_suspension(self):
        """Moves the deadlines if the program has not run for a while.

        A call that may have been executed gets that time back, because the session may have its reply. Any other expires by the wall
        clock, even if _now() stood still while the device slept. Otherwise yesterday's call would run today.
        """
        (before, wall_before), self._last_run = self._last_run, (_now(), time.time())
        gap = self._last_run[0] - before
        counted = gap - TICK if gap > STALL else 0
        uncounted = self._last_run[1] - wall_before - gap
        if not counted and uncounted <= STALL:
            return
        # Of gaps that follow each other at once, only the longest counts. Otherwise a program that seldom runs would wait for hours.
        is_new_series = before - self._woke_at >= STALL
        self._woke_at = self._last_run[0]
        for room in self._rooms.values():
            if is_new_series:
                room._view_credit = 0
            room._view_deadline += max(counted - room._view_credit, 0)
            room._view_credit = max(room._view_credit, counted)
        for call in self._calls:
            if is_new_series:
                call.credit = 0
            if uncounted > STALL:
                call.unsent_deadline -= uncounted
            if not call.unknown_sends:
                call.deadline = call.unsent_deadline
            elif counted > call.credit:
                call.deadline += counted - call.credit
                call.credit = counted

    async def _tick(self):
        was_skipped = False
        while True:
            before, wall_before = _now(), time.time()
            await asyncio.sleep(TICK)
            self._note_suspension()
            gap = _now() - before
            if self.state == "connected" and abs(time.time() - wall_before - gap) > STALL:
                self._ping()  # _now() may have stood still while the device slept
            # After a stall the answers may be waiting in the socket. They get one tick to be read before a deadline counts.
            was_skipped = gap > STALL and not was_skipped
            if was_skipped:
                continue
            self._expire_calls()
            if self.state == "connected":
                self._watch_silence(self._link)
            elif self._link:
                self._watch_login(self._link)
            if self._next:
                self._watch_login(self._next)

    def _expire_calls(self):
        why = f"; the last connection failed: {self._failure}" if self._failure else ""
        for call in [call for call in self._calls if call.deadline <= _now()]:
            self._settle(call, call.refusal or GamedError("timeout", f"no answer to {call.topic} {call.event}{why}"))
        for room in self._rooms.values():
            room._expire_waits()
        self._flush()

    def _watch_login(self, link):
        is_opening = link.begun and not link.socket
        is_blocked = is_opening and not self._book.is_given(link.address) and _now() - link.begun > LEARNED
        is_queued = link.address == self._broken_at  # a dead node would refuse, so this is a proxy or a busy node
        awaits_frame = self._was_in_play and link.begun and not is_queued and not link.received
        if awaits_frame and _now() - link.begun > FIRST_FRAME * 2**self._silent_attempts:
            self._silent_attempts += 1
        elif not is_blocked and _now() - (link.received or link.dialled) <= CONNECT:
            return
        if link.begun:
            self._reconnect(link, GamedError("connect", f"{link.address}: no answer in time"))
        else:
            self._reconnect(link, GamedError("token", "no token came in time"))

    def _watch_silence(self, link):
        is_waiting = link.pulse <= 0 and any(call.is_sent for call in self._calls)  # a promise decides alone
        overdue = _now() - link.received - link.pulse if link.pulse > 0 else 0
        pong_limit = PULSE_PONG if overdue > PULSE_LIMIT else PATIENCE if is_waiting else link.heartbeat
        if link.silence:
            if _now() - link.received > 2 * link.heartbeat:
                self._reconnect(link, link.silence)
        elif not link.pinged:
            is_quiet = _now() - link.heard > (SILENCE if is_waiting else link.heartbeat)
            if is_quiet or overdue > PULSE_PING or _now() - link.wrote > KEEPALIVE * link.heartbeat:
                self._ping()
        elif _now() - link.pinged > pong_limit:
            link.silence = GamedError("connect", f"{link.address}: the server is silent")
            self._plan_dial(link, link.silence)

    def _ping(self):
        self._link.pinged = _now()
        self._pace.charge()
        self._send([PING, int(_now() * 1000)])

    def _pong(self, sent_ms, server_ms=None, *_):
        """The server read its clock between PING and PONG. A slow PONG may have waited for the app, so it is measured a second time,
        and it moves a known clock no further than these two moments demand.
        """
        link, round_trip = self._link, _now() - sent_ms / 1000
        is_slow = round_trip > SLOW_PONG
        link.is_in_doubt = is_slow and not link.is_in_doubt
        if link.is_in_doubt:
            self._ping()
        else:
            self.latency = round_trip
        if not server_ms:
            return
        most = (server_ms - sent_ms) / 1000
        if is_slow and self._has_clock:
            self._clock = min(max(self._clock, most - round_trip), most)
        else:
            self._clock = most - min(round_trip, SLOW_PONG) / 2
        self._has_clock = True

    # ---- frames ----

    def _note_life(self, link):
        """Any bytes show that the node is alive: on a slow link one frame can take many seconds."""
        if link is not self._link:
            return
        self._cancel_dial()
        link.silence = link.pinged = None
        link.heard = link.received = _now()
        self._silent_attempts = 0

    def _receive(self, frame):
        self._note_life(self._link)
        self._note_suspension()
        kind, *fields = frame
        if kind == WELCOME:
            self._welcome(fields[0])
        elif kind == REPLY:
            self._reply(*fields[:3])
        elif kind == PUSH:
            self._push(*fields[:4])
        elif kind == PING:
            self._send([PONG, *fields[:1]])
        elif kind == PONG and isinstance(fields[0], int):
            self._pong(*fields)
        elif kind == PULSE:
            self._link.pulse = fields[0] / 1000
        elif kind == GOAWAY:
            self._goaway(fields[0])

    def _goaway(self, goaway):
        error = GamedError(goaway["code"], goaway.get("reason", ""))
        # A guest whose stored token has expired is gone, so the app starts as a new one. A client that has played never changes its player.
        has_next_token = self.state == "connecting" if self._has_guest_token() else callable(self._token)
        if error.code == "expired_token" and has_next_token:
            self._expired = self.token
        elif goaway["retry_ms"] < 0 and not (error.code == "bad_token" and self._open_links):  # link() may have made it invalid
            return self._end("lost", error)
        self._book.learn(goaway.get("addrs"), self._link.address)
        self._reconnect(self._link, error, wait=goaway["retry_ms"] / 1000)

    def _welcome(self, welcome):
        link, resumed, missed, limits = self._link, welcome["resumed"], welcome["missed"], welcome.get("limits", {})
        self.player, self.node, self._session = welcome["player"], welcome["node"], welcome["session"]
        link.welcomed = _now()
        link.heartbeat = (welcome.get("heartbeat_ms") or 15000) / 1000
        link.outstanding = limits.get("outstanding") or 64
        self._ref = max(self._ref, welcome.get("ref", 0))
        self._failure = None
        self._pace.set_limits(limits.get("rate"), limits.get("burst"))
        self._book.learn(welcome.get("addrs"), link.address, welcome.get("owner"))
        self._is_cut_off = False
        # The streams of the other topics go on at another offset.
        self._seen = {topic: offset for topic, offset in self._seen.items() if resumed and missed.get(topic) is False}
        for room in reversed(list(self._rooms.values())):
            is_member = room.topic in missed or room.topic in welcome.get("ended", ())  # until the push "ended", which follows
            if room._is_member and not is_member and missed.get(""):
                self._end_membership(room, "ended")  # that push is among those that the server does not have any more
            else:
                self._restore(room, resumed, is_member)
        self.state = "connected"
        self._ping()
        self._flush()
        if not self._ready.done():
            self._ready.set_result(None)
        _guard(self._on_status, self.state, {"resumed": resumed, "node": self.node, "degraded": welcome.get("degraded", False)})

    def _reply(self, ref, status, payload):
        call = next((call for call in self._calls if call.ref == ref and call.is_sent), None)
        if call is None:
            return  # it had timed out
        if status == "ok":
            self._settle(call, None, payload)
        else:
            self._refused(call, GamedError(status, _field(payload, "message")), _field(payload, "retry_ms"))
        self._flush()

    def _push(self, topic, offset, event, payload):
        if offset > 0 and topic not in self._ended_rooms:
            if event != "state" and offset <= self._seen.get(topic, 0):
                return  # a replay may overlap
            self._seen[topic] = offset
        if not topic and event == "degraded" and _field(payload, "cut_off"):
            self._is_cut_off = True
        if event == "state":
            # The server repeats its first answer to a join of an earlier connection. This state is newer.
            for call in self._calls:
                if call.topic == topic and call.ref and call.attempt < self._attempt:
                    call.is_outdated = True
        _guard(self._on_push, topic, event, payload)
        # The player's own stream has the topic "". Its payload says which topic it is about.
        subject = topic or str(_field(payload, "topic"))
        room = self._rooms.get(subject) or self._ended_rooms.get(subject)
        if room and topic and event == "sync" and isinstance(_field(payload, "changes"), list) and "to" in payload:
            room._sync(payload)
        elif room and not topic and event == "ended" and payload.get("reason"):
            self._end_membership(room, payload["reason"])
        elif room:
            room._deliver(event, payload)

    # ---- calls ----

    def _prepare(self, topic, event, payload=None, timeout=None):
        if self._has_ended():
            raise GamedError("closed", f"the client has ended: {self._failure}")
        if not self._ready:  # nothing would send the call, or time it out
            raise RuntimeError("the client is not connected: use it in `async with gamed.connect(...) as client:`")
        if not isinstance(topic, str) or not isinstance(event, str):  # the server would end the session
            raise GamedError("invalid", "topic and event must be strings")
        body = self._codec.body(topic, event, {} if payload is None else payload)
        if len(body) > FRAME_BYTES:
            raise GamedError("frame_too_large", "a call has 64 KB at most")
        self._note_suspension()
        return _Call(topic, event, body, _now() + (timeout or self._timeout))

    def _begin(self, topic, event, payload, timeout):
        call = self._prepare(topic, event, payload, timeout)
        call.answer = asyncio.get_running_loop().create_future()
        if event in ("join", "leave"):
            self._note_wish(call, payload is not None)
        self._calls.append(call)
        self._flush()
        return call

    async def _outcome(self, call):
        try:
            return await call.answer
        except asyncio.CancelledError:
            if not call.ref:  # a call that was sent may be executed, so its answer still counts for the rooms
                self._settle(call, GamedError("closed", "the call was cancelled"))
            raise

    def _flush(self):
        """Sends what waits, in the app's order and as fast as the server's limits allow. Nothing passes a refused call."""
        if self.state != "connected":
            return
        self._note_suspension()
        held_topics, wake_at = set(), []
        sizes = [len(call.body) for call in self._calls if call.is_sent]
        for call in list(self._calls):
            if not call.unknown_sends and call.deadline <= _now():
                continue  # the next tick fails it
            if call.is_sent or call.topic in held_topics:
                pass
            elif call.retry_at > _now():
                wake_at.append(call.retry_at)
            elif self._pace.free_at() > _now():
                wake_at.append(self._pace.free_at())
                break
            elif call.is_cast:
                self._begin_cast_batch()
                self._calls.remove(call)
                self._transmit(call)
            elif len(sizes) >= self._link.outstanding or sum(sizes) + len(call.body) > OPEN_BYTES:
                break
            else:
                if not sizes:
                    self._link.heard = _now()  # silence counts from the first open call
                self._transmit(call)
                sizes.append(len(call.body))
            if call.refusal and call.refusal.code in HOLDS_ALL:
                break
            if call.refusal:
                held_topics.add(call.topic)
        if self._flush_timer:
            self._flush_timer.cancel()
        if wake_at:
            self._flush_timer = asyncio.get_running_loop().call_later(min(wake_at) - _now(), self._flush)

    def _drop_stale_cast(self, new):
        """Makes way for a new cast. Before the first WELCOME, a cast that waits is no sign of too many."""
        casts = [call for call in self._calls if call.is_cast]
        replaced = [cast for cast in casts if not cast.is_in_batch and (cast.topic, cast.event) == (new.topic, new.event)]
        if replaced and self.state == "connected":
            self._calls.remove(replaced[0])
        elif len(casts) >= MAX_WAITING_CASTS:
            self._calls.remove(casts[0])
        else:
            return
        self.stale_casts += 1

    def _begin_cast_batch(self):
        """When a cast is sent, those that wait with it are not replaced any more.

        Otherwise an app that casts "move" and "aim" in each frame would always have "move" in front, and never send "aim".
        """
        if not any(call.is_in_batch for call in self._calls):
            for call in self._calls:
                call.is_in_batch = call.is_cast

    def _transmit(self, call):
        if not call.ref and not call.is_cast:
            self._ref += 1
            call.ref, call.attempt = self._ref, self._attempt
        call.is_sent = True
        call.unknown_sends += 1
        self._pace.charge()
        self._write(self._codec.call(call.ref, call.body))

    def _refused(self, call, error, retry_ms):
        """Only answers that may be retried have retry_ms. After "internal" the same call would very likely fail again."""
        if error.code == "rate_limited":
            self._pace.exhaust()
        if error.code in NOT_EXECUTED:
            call.unknown_sends -= 1
        if not call.unknown_sends:
            call.deadline, call.credit = call.unsent_deadline, 0
        may_retry = retry_ms is not None and error.code != "internal"
        retry_at = _now() + (retry_ms or 0) / 1000 * random.uniform(1, 1.25)
        if may_retry and retry_at < call.deadline:
            call.is_sent, call.refusal, call.retry_at = False, error, retry_at
        else:
            self._settle(call, error)

    def _settle(self, call, error, answer=None):
        """Ends a call. The bookkeeping comes first, because a handler may call the client."""
        if call not in self._calls:
            return
        self._calls.remove(call)
        call.finish(error, answer)
        if call.room:
            self._note_outcome(call, error, answer)
        elif error and not call.answer and not call.is_cast:  # the client's own request for the whole view
            self._report(GamedError(error.code, f"resynchronize {call.topic}: {error}"))

    # ---- rooms ----

    def _note_wish(self, call, has_payload):
        """Notes a join or leave when the app asks for it. So the app's newest wish counts, whichever answers are still on their way."""
        is_join = call.event == "join"
        if is_join:
            self._ended_rooms.pop(call.topic, None)
            self._rooms.setdefault(call.topic, Room(self, call.topic))
        room = call.room = self._rooms.get(call.topic)
        if not room:
            return
        if not is_join:
            room._join = None
        elif not has_payload and room._join:
            call.body = room._join
        room._is_wanted = is_join

    def _note_outcome(self, call, error, answer):
        room, has_joined = call.room, not error and call.event == "join"
        if not error:
            room._is_member = has_joined
        if not room._is_member:
            self._seen.pop(room.topic, None)
        if has_joined and room._is_wanted:
            room._join = call.body
        if has_joined and not call.is_outdated:
            self._seen[room.topic] = _field(answer, "offset") or 0
            if room._is_wanted:
                room._deliver("state", answer)
        elif not room._is_member and not any(other.room is room for other in self._calls):
            self._rooms.pop(room.topic, None)
            room._end_waits(error)
            if not call.answer:  # the client's own join
                room._deliver("lost", error)

    def _end_membership(self, room, reason):
        """Forgets a room whose membership the server has ended, and tells the app. If a join or leave is open, its answer decides."""
        room._is_member = False
        self._seen.pop(room.topic, None)
        if room._has_ended or any(call.room is room for call in self._calls):
            return

        room._has_ended = True
        self._ended_rooms[room.topic] = self._rooms.pop(room.topic)
        if len(self._ended_rooms) > MAX_ENDED_ROOMS:
            del self._ended_rooms[next(iter(self._ended_rooms))]
        error = GamedError(reason, f"the membership in {room.topic} is over")
        room._end_waits(error)
        if room._is_wanted:
            room._deliver("lost", error)

    def _restore(self, room, is_resumed, is_member):
        """Makes the session of a new connection agree with the app's wish for a room."""
        calls = [call for call in self._calls if call.room is room]
        room._is_member = is_member
        if not is_resumed:
            # The server refuses the refs of a lost session. A new session has left every room, and a join can be repeated as a new call.
            for call in calls:
                if call.event == "leave":
                    self._settle(call, None, {})
                elif not room._is_wanted:
                    self._settle(call, GamedError("session_lost", "the session ended before the answer came"))
                else:
                    call.ref, call.is_outdated = 0, False
                    call.unknown_sends, call.unsent_deadline = 0, call.deadline
        if is_member or calls:
            return
        if not room._is_wanted:
            del self._rooms[room.topic]
            room._end_waits(None)
            return
        rejoin = self._prepare(room.topic, "join")
        rejoin.body, rejoin.room = room._join or rejoin.body, room
        self._calls.insert(0, rejoin)  # before the calls that need it


class Room:
    """A topic that the player has joined. `state` is the synchronized state, or else what the last "state" event said."""

    def __init__(self, client, topic):
        self.topic = topic
        self.state = None
        self._client = client
        self._on_event = None
        self._is_wanted = True  # the app's last word was join, not leave
        self._is_member = False  # as far as the server has answered
        self._join = None  # the join that the server accepted, to be repeated in a new session
        self._has_ended = False  # the server has ended the membership
        self._mirror = _Mirror()
        self._asking = None  # the last call for the whole view
        self._waits = []  # futures of the joins that wait for the first view; their result is an error or None
        self._view_deadline = 0  # for those joins; each part of the view extends it
        self._view_credit = 0  # what that deadline includes for the current series of gaps
        self._view_starts = 0  # how often a view in several parts has begun since then
        self._failure = None  # why no view will come any more

    async def call(self, event, payload=None, timeout=None):
        return await self._client.call(self.topic, event, payload, timeout)

    def cast(self, event, payload=None):
        return self._client.cast(self.topic, event, payload)

    async def leave(self):
        await self._client.call(self.topic, "leave")

    def _deliver(self, event, payload):
        if event == "state":
            if _field(payload, ".sync"):
                return  # the whole view follows
            self.state = payload
        _guard(self._on_event, event, payload)

    def _sync(self, push):
        if not self._is_wanted:
            return
        if not self._mirror.fits(push):
            if not self._has_ended and self._asking not in self._client._calls:
                self._asking = self._client._prepare(self.topic, "sync")
                self._client._calls.append(self._asking)
                self._client._flush()
            return
        changes = self._mirror.take(push)
        if changes is None:
            return self._extend_waits(push)
        self.state = self._mirror.view
        self._end_waits(None)
        if "from" not in push:
            self._deliver("state", self.state)
        self._deliver("sync", {"state": self.state, "changes": changes})

    async def _await_view(self):
        if self._mirror.view is not None or not self._is_wanted:
            return
        error = self._failure
        if not error:
            self._view_deadline, self._view_credit, self._view_starts = _now() + self._client._timeout, 0, 0
            self._waits.append(asyncio.get_running_loop().create_future())
            error = await self._waits[-1]
        if error:
            raise error

    def _extend_waits(self, push):
        if not push.get("part"):
            self._view_starts += 1
        if self._view_starts <= MAX_VIEW_STARTS:
            self._view_deadline, self._view_credit = _now() + self._client._timeout, 0

    def _expire_waits(self):
        if self._waits and self._view_deadline <= _now():
            self._wake_waits(GamedError("timeout", f"the state of {self.topic} did not come"))

    def _end_waits(self, error):
        self._failure = error
        self._wake_waits(error)

    def _wake_waits(self, error):
        waits, self._waits = self._waits, []
        for wait in waits:
            if not wait.done():  # its join may have been cancelled
                wait.set_result(error)


class _Mirror:
    """The client's copy of a room's view. docs/reference/protocol.md describes the pushes."""

    def __init__(self):
        self.view = self._version = None
        self._parts = []  # the pushes of a sync whose last part has not come yet

    def fits(self, push):
        if push.get("part"):
            return push["part"] == len(self._parts) and all(push.get(key) == self._parts[0].get(key) for key in ("from", "to"))
        self._parts = []
        return "from" not in push or push["from"] == self._version

    def take(self, push):
        """Takes a push that fits. Returns the paths of the values that have changed, or None if more parts have to come."""
        self._parts.append(push)
        if push.get("more"):
            return None
        paths = []
        for change in (change for part in self._parts for change in part["changes"]):
            paths += self._put_rows(*change) if len(change) == 3 else [self._put(*change)]
        self._parts, self._version = [], push["to"]
        return paths if "from" in push else [[]]

    def _at(self, path):
        value = self.view
        for step in path:
            value = value[step]
        return value

    def _put(self, path, *value):
        """Sets a value, or deletes it if there is none."""
        parent = self._at(path[:-1])
        if not path:
            self.view = value[0]
        elif not value:
            del parent[path[-1]]
        elif path[-1] == len(parent):
            parent.append(value[0])
        else:
            parent[path[-1]] = value[0]
        return path

    def _put_rows(self, path, fields, rows):
        parent = self._at(path)
        steps = range(len(parent)) if isinstance(parent, list) else sorted(parent, key=lambda key: (len(key), key))
        paths, place = [], 0
        for start in range(0, len(rows), 1 + len(fields)):
            place += rows[start]
            for i, field in enumerate(fields, start + 1):
                paths.append(self._put([*path, steps[place], *field], rows[i]))
        return paths


class _Call:
    def __init__(self, topic, event, body, deadline):
        self.topic, self.event, self.deadline = topic, event, deadline
        self.body = body  # the frame behind its ref
        self.ref = 0  # 0: never sent
        self.unknown_sends = 0  # the sends that the server may have executed
        self.unsent_deadline = deadline  # applies while there are none
        self.credit = 0  # what deadline includes for the current series of gaps
        self.attempt = 0  # the connection on which it was sent first
        self.answer = None  # a future; None for casts and for the client's own joins
        self.room = None  # of a join or leave
        self.refusal, self.retry_at = None, 0.0  # the last answer that may be retried, and when
        self.is_sent = self.is_cast = self.is_in_batch = self.is_outdated = False

    def finish(self, error, answer):
        if not self.answer or self.answer.done():
            return
        if error:
            self.answer.set_exception(error)
        else:
            self.answer.set_result(answer)


class _Link:
    """One connection. The times are those of _now(), or None before the event."""

    def __init__(self, address, dialled):
        self.address, self.dialled = address, dialled
        self.task = self.socket = None
        self.begun = self.welcomed = self.heard = self.received = self.pinged = self.wrote = None
        self.heartbeat = self.outstanding = 0
        self.pulse = 0  # the longest silence that the last PULSE has promised; 0: no promise
        self.silence = None  # the error to report, while the node is silent
        self.is_in_doubt = False  # the last PONG was slow


class _AddressBook:
    """Decides where to connect. Each round has the addresses that the app gave, and then one that the server named.

    Behind a proxy only the given ones work, and each attempt at another one costs seconds.
    """

    def __init__(self, given):
        self._given, self._learned = given, []
        self._round = list(given)
        self._tried = set()  # learned addresses that have had their turn
        self._is_learned_due = True  # a learned address follows this round

    def given(self, turn):
        return self._given[turn % len(self._given)]

    def is_given(self, address):
        return address in self._given

    def learn(self, addresses, source, owner=None):
        """`source` is the address of the node that names the others. The player's owner comes first: a call through it saves two hops."""
        named = self._usable(addresses or [], source)
        half = (len(named) + 1) // 2  # when all nodes are restarted one after the other, the first half was restarted already
        self._learned = self._usable([owner] if owner else [], source) + _shuffled(named[:half]) + _shuffled(named[half:]) or self._learned

    @staticmethod
    def _usable(addresses, source):
        """A client that came by TLS wants TLS at other nodes, too."""
        named = filter(None, (_normalize(address, source.startswith("tls://")) for address in addresses))
        return [address for address in named if _is_secure(address) or not _is_secure(source)]

    def start_over(self, last, is_silent):
        """Begins a round after a connection to `last` has ended. A node that went silent would only cost another timeout."""
        known = [address for address in self._learned if self.is_given(address)]
        self._round = [address for address in dict.fromkeys(known + _shuffled(self._given)) if address != last]
        if self.is_given(last) and not is_silent:
            self._round.append(last)
        self._tried, self._is_learned_due = {last}, True

    def start_with_given(self):
        self._round, self._is_learned_due = list(self._given), True

    def peek(self):
        if not self._round:
            learned = self._take_learned() if self._is_learned_due else None
            self._is_learned_due = not learned
            self._round = [learned] if learned else list(self._given)
        return self._round[0]

    def next(self):
        self.peek()
        return self._round.pop(0)

    def _take_learned(self):
        candidates = [address for address in self._learned if not self.is_given(address)]
        if self._tried.issuperset(candidates):
            self._tried.clear()
        address = next((address for address in candidates if address not in self._tried), None)
        self._tried.add(address)
        return address


class _Pace:
    """Keeps the client below the server's rate. It uses half of the burst, because the network may deliver frames closer together."""

    def __init__(self):
        self._interval = self._window = self._used_until = 0.0

    def set_limits(self, rate, burst):
        self._interval = 1 / rate if rate else 0.0
        self._window = self._interval * max((burst or 0) // 2 - 1, 0)

    def free_at(self):
        return self._used_until - self._window

    def charge(self):
        self._used_until = max(self._used_until, _now()) + self._interval

    def exhaust(self):
        self._used_until = max(self._used_until, _now() + self._window + self._interval)


_handler_tasks = set()  # the event loop keeps no reference to its tasks


def _guard(callback, *args):
    """Runs a function of the app. Its exception is logged, and does not stop the client."""
    try:
        result = callback(*args) if callback else None
        if inspect.iscoroutine(result):
            task = asyncio.ensure_future(result)
            _handler_tasks.add(task)
            task.add_done_callback(_handler_tasks.discard)
            task.add_done_callback(_log_if_failed)
    except (Exception, asyncio.CancelledError) as error:
        _log(error, "a handler failed")


def _log(error, what="a background task failed"):
    asyncio.get_running_loop().call_exception_handler({"message": "gamed: " + what, "exception": error})


def _log_if_failed(task):
    if not task.cancelled() and task.exception():
        _log(task.exception())


def _field(payload, key):
    return payload.get(key) if isinstance(payload, dict) else None


def _shuffled(items):
    return random.sample(items, len(items))


# ---- transports: each carries whole frames ----


_SCHEMES = {"tcp": "", "tls": "tls://", "ws": "ws://", "wss": "wss://", "http": "ws://", "https": "wss://"}


def _normalize(address, use_tls):
    """Returns the address with the scheme ws, wss, tls or none, or None if it is invalid. use_tls applies to HOST:PORT."""
    if ":/" not in address:
        if "/" in address[:-1]:  # a URL that has lost its scheme, which may have been https
            return None
        address = ("tls://" if use_tls else "tcp://") + address
    try:
        url = urllib.parse.urlsplit(address)
        is_valid = url.scheme in _SCHEMES and (url.hostname or url.port) and url.port != 0  # a port alone means this machine
    except ValueError:
        return None
    return _SCHEMES[url.scheme] + address.partition("://")[2] if is_valid else None


def _is_secure(address):
    return address.startswith(("tls://", "wss://"))


class _Reader(asyncio.StreamReader):
    """Reports the arrival of bytes, also before they make a whole frame."""

    def __init__(self, on_bytes):
        super().__init__(limit=MAX_INPUT)
        self._on_bytes = on_bytes

    def feed_data(self, data):
        super().feed_data(data)
        self._on_bytes()


async def _open(address, tls, on_bytes=lambda: None):
    """Returns the parts of an address and the two streams of a connection to it."""
    url = urllib.parse.urlsplit(address if "://" in address else "tcp://" + address)
    port = url.port or {"ws": 80, "wss": 443}.get(url.scheme, 7300)
    context = (tls or ssl.create_default_context()) if _is_secure(address) else None
    loop, reader = asyncio.get_running_loop(), _Reader(on_bytes)
    race = {"happy_eyeballs_delay": ATTEMPT_DELAY} if isinstance(loop, asyncio.BaseEventLoop) else {}  # uvloop has no such option
    protocol = asyncio.StreamReaderProtocol(reader)
    transport, _ = await loop.create_connection(lambda: protocol, url.hostname, port, ssl=context, **race)
    return url, reader, asyncio.StreamWriter(transport, protocol, reader, loop)


async def _dial(address, tls, codec, on_bytes):
    url, reader, writer = await _open(address, tls, on_bytes)
    if url.scheme not in ("ws", "wss"):
        return _Socket(reader, writer, codec)
    key = base64.b64encode(os.urandom(16)).decode()
    target = urllib.parse.urlunsplit(("", "", url.path or "/", url.query, ""))
    writer.write(f"GET {target} HTTP/1.1\r\nHost: {url.netloc}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                 f"Sec-WebSocket-Key: {key}\r\nSec-WebSocket-Version: 13\r\n\r\n".encode())
    try:
        await _expect_upgrade(reader, key)
    except BaseException:
        writer.close()
        raise
    return _WebSocket(reader, writer, codec)


async def _token_from(source):
    token = source() if callable(source) else source
    return await token if inspect.isawaitable(token) else token


def _claims_of(token):
    try:
        return dict(json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "==")))
    except (IndexError, TypeError, ValueError):  # it is no JWT
        return {}


def _renewal_interval(claims):
    """Returns the age from which a guest's token is renewed, in seconds: a day, or half of its lifetime if that is less."""
    lifetime = claims.get("exp", -1) - claims.get("iat", 0)
    return min(MAX_RENEWAL_INTERVAL, lifetime / 2) if lifetime >= 0 else MAX_RENEWAL_INTERVAL


def _is_old_guest_token(token):
    claims = _claims_of(token)
    return claims.get("role") == "guest" and "iss" not in claims and time.time() - claims.get("iat", 0) > _renewal_interval(claims)


async def _fetch_guest(address, tls, old=None):
    """Returns the token of a new guest, or a new token for the guest who has the old one."""
    status, body = await _post(address, tls, "/guest", f"Authorization: Bearer {old}\r\n" if old else "")
    if status.split()[1:2] != ["200"]:
        raise ConnectionError(f"{status}: {body[:200]}")
    return json.loads(body)["token"]


async def _post(address, tls, path, headers="", body=""):
    """Sends an HTTP request with an ASCII body. Returns the response's status line, and the first line of its body."""
    url, reader, writer = await _open(address, tls)
    try:  # an answer in HTTP/1.0 has no chunks, and ends with its connection
        writer.write(f"POST {url.path.rstrip('/')}{path} HTTP/1.0\r\nHost: {url.netloc}\r\n{headers}"
                     f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
        status = (await reader.readuntil(b"\r\n\r\n")).split(b"\r\n")[0]
        return status.decode(errors="replace"), (await reader.readline()).decode(errors="replace").strip()
    finally:
        writer.close()


async def _expect_upgrade(reader, key):
    line, *headers = (await reader.readuntil(b"\r\n\r\n")).split(b"\r\n")
    if line.split()[1:2] != [b"101"]:
        raise ConnectionError(f"{line.decode(errors='replace')}: {(await reader.read(200)).decode(errors='replace').strip()}")
    accept = base64.b64encode(hashlib.sha1((key + WEBSOCKET_GUID).encode()).digest())
    fields = (header.partition(b":") for header in headers)
    if not any(name.lower() == b"sec-websocket-accept" and value.strip() == accept for name, _, value in fields):
        raise ConnectionError("the response has a wrong Sec-WebSocket-Accept")


async def _read_frame(reader, length):
    if length > MAX_INPUT:
        raise ConnectionError(f"a frame of {length} bytes")
    return await reader.readexactly(length)


class _Socket:
    def __init__(self, reader, writer, codec):
        self._reader, self._writer, self._is_text = reader, writer, codec is _Json

    async def read(self):
        if self._is_text:
            return await self._reader.readuntil(b"\n")
        return await _read_frame(self._reader, int.from_bytes(await self._reader.readexactly(4), "big"))

    def write(self, frame):
        self._writer.write(frame + b"\n" if self._is_text else len(frame).to_bytes(4, "big") + frame)

    def close(self):
        self._writer.close()


class _WebSocket(_Socket):
    """The client's side of RFC 6455, without compression. Python's standard library has no WebSocket."""

    TEXT, BINARY, CLOSE, PING, PONG = 1, 2, 8, 9, 10

    async def read(self):
        message = b""
        while len(message) <= MAX_INPUT:
            first, length = await self._reader.readexactly(2)
            is_last, opcode = first & 0x80, first & 0x0F
            if first & 0x70 or length & 0x80:
                raise ConnectionError("no WebSocket frame of a server")
            if length >= 126:
                length = int.from_bytes(await self._reader.readexactly(2 if length == 126 else 8), "big")
            data = await _read_frame(self._reader, length)
            if opcode == self.CLOSE:
                raise ConnectionError("the WebSocket was closed")
            if opcode == self.PING:
                self._write(self.PONG, data)
            elif opcode != self.PONG:
                message += data
                if is_last:
                    return message
        raise ConnectionError("a message is too long")

    def write(self, frame):
        self._write(self.TEXT if self._is_text else self.BINARY, frame)

    def _write(self, opcode, data):
        length = bytes([0x80 | len(data)]) if len(data) < 126 else struct.pack(">BH", 0x80 | 126, len(data))
        mask = os.urandom(4)
        self._writer.write(bytes([0x80 | opcode]) + length + mask + bytes(byte ^ mask[i % 4] for i, byte in enumerate(data)))


# ---- codecs ----
#
# `body` encodes what follows a call's ref, and `call` puts the ref in front. So the app may change its payload after the call.


def _base64_of(value):
    if not isinstance(value, (bytes, bytearray)):
        raise TypeError(f"a payload cannot hold a {type(value).__name__}")
    return base64.b64encode(value).decode()


class _Json:
    decode = staticmethod(json.loads)

    @staticmethod
    def encode(frame):
        return json.dumps(frame, separators=(",", ":"), allow_nan=False, default=_base64_of).encode()

    @staticmethod
    def body(*fields):
        return _Json.encode(fields)[1:]

    @staticmethod
    def call(ref, body):
        return b"[%d,%d,%s" % (CALL, ref, body)


class _Msgpack:
    @staticmethod
    def decode(data):
        return _Unpacker(data).value()

    @staticmethod
    def encode(frame):
        return _pack(frame)

    @staticmethod
    def body(*fields):
        return b"".join(map(_pack, fields))

    @staticmethod
    def call(ref, body):
        return bytes([0x95, CALL]) + _pack(ref) + body


def _pack(value):
    if value is None or isinstance(value, bool):
        return {None: b"\xc0", False: b"\xc2", True: b"\xc3"}[value]
    if isinstance(value, int):
        return _pack_int(value)
    if isinstance(value, float):
        return struct.pack(">Bd", 0xCB, value)
    if isinstance(value, str):
        text = value.encode()
        return _pack_length(len(text), 0xA0, 32, 0xDA) + text
    if isinstance(value, (bytes, bytearray)):
        return _pack_length(len(value), 0, 0, 0xC5) + value
    if isinstance(value, (list, tuple)):
        return _pack_length(len(value), 0x90, 16, 0xDC) + b"".join(map(_pack, value))
    if isinstance(value, dict):
        return _pack_length(len(value), 0x80, 16, 0xDE) + b"".join(_pack(key) + _pack(item) for key, item in value.items())
    raise TypeError(f"a payload cannot hold a {type(value).__name__}")


def _pack_int(n):
    if -32 <= n < 128:
        return bytes([n & 0xFF])
    for code, form, bits in ((0xD1, ">Bh", 15), (0xD2, ">Bi", 31), (0xD3, ">Bq", 63)):
        if -(1 << bits) <= n < 1 << bits:
            return struct.pack(form, code, n)
    if 0 <= n < 1 << 64:
        return struct.pack(">BQ", 0xCF, n)
    raise GamedError("invalid", "an integer has 64 bits at most")


def _pack_length(n, short, short_limit, long):
    """Lengths below `short_limit` fit into the first byte. `long` is the first byte for 16 bits, and the next code is that for 32 bits."""
    if n < short_limit:
        return bytes([short | n])
    return struct.pack(">BH", long, n) if n < 1 << 16 else struct.pack(">BI", long + 1, n)


class _Unpacker:
    CONSTANTS = {0xC0: None, 0xC2: False, 0xC3: True}
    # The codes that a number follows: what the number means, and its format for struct.
    NUMBERED = {
        0xC4: ("bytes", "B"), 0xC5: ("bytes", "H"), 0xC6: ("bytes", "I"), 0xCA: ("self", "f"), 0xCB: ("self", "d"),
        0xCC: ("self", "B"), 0xCD: ("self", "H"), 0xCE: ("self", "I"), 0xCF: ("self", "Q"),
        0xD0: ("self", "b"), 0xD1: ("self", "h"), 0xD2: ("self", "i"), 0xD3: ("self", "q"),
        0xD9: ("text", "B"), 0xDA: ("text", "H"), 0xDB: ("text", "I"),
        0xDC: ("array", "H"), 0xDD: ("array", "I"), 0xDE: ("map", "H"), 0xDF: ("map", "I"),
    }

    def __init__(self, data):
        self._data, self._at = data, 0

    def value(self):
        (code,) = self.bytes(1)
        if code < 0x80 or code >= 0xE0:
            return code if code < 0x80 else code - 256
        if code < 0x90:
            return self.map(code & 15)
        if code < 0xA0:
            return self.array(code & 15)
        if code < 0xC0:
            return self.text(code & 31)
        if code in self.CONSTANTS:
            return self.CONSTANTS[code]
        meaning, form = self.NUMBERED[code]
        (n,) = struct.unpack(">" + form, self.bytes(struct.calcsize(">" + form)))
        return n if meaning == "self" else getattr(self, meaning)(n)

    def bytes(self, n):
        if self._at + n > len(self._data):
            raise ValueError("a msgpack value is cut short")
        self._at += n
        return self._data[self._at - n : self._at]

    def text(self, n):
        return self.bytes(n).decode(errors="replace")

    def array(self, n):
        return [self.value() for _ in range(n)]

    def map(self, n):
        pairs = [self.array(2) for _ in range(n)]
        return {str(key) if isinstance(key, (list, dict)) else key: value for key, value in pairs}
