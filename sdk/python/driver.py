"""Lets the conformance suite (test/conformance) play with the Python client. See its README for the commands and reports."""

import asyncio
import json
import ssl
import sys
import time

import gamed


def soon(coroutine):
    """Starts a task. Tasks begin in the order in which they were started, so calls and casts keep the order of the commands."""
    tasks.append(asyncio.ensure_future(coroutine))


class PlannedError(Exception):
    """A transcript makes a handler fail."""


def log_unplanned(loop, context):
    if not isinstance(context.get("exception"), PlannedError):
        loop.default_exception_handler(context)


class App:
    """The commands of one client."""

    def __init__(self, name):
        self.name = name
        self.client = None
        self.planned = {}  # report → the commands to run inside the callback that makes it next

    def report(self, *what):
        print(json.dumps([self.name, *what]), flush=True)

    def see(self, kind, *what):
        self.report(kind, *what)
        for verb, *args in self.planned.pop(kind, []):
            getattr(self, verb)(*args)

    def connect(self, options):
        tokens = options.pop("tokens", None)

        def next_token():
            token = tokens.pop(0) if tokens[1:] else tokens[0]
            if token is None:
                raise OSError("the login service is down")
            return token

        def on_status(state, detail):
            self.see(state, *{"connected": [detail], "lost": [getattr(detail, "code", None)]}.get(state, []))

        def on_push(topic, event, payload):
            if topic == "":
                self.see("push", topic, event, payload)

        if tokens:
            options["token"] = next_token
        if "ca" in options:
            options["tls"] = ssl.create_default_context(cafile=options.pop("ca"))
        if options.pop("errors", False):
            options["on_error"] = lambda error: self.see("error", str(error))
        try:
            self.client = gamed.connect(*options.pop("addresses"), on_status=on_status, on_push=on_push, **options)
        except ValueError as error:
            return self.report("invalid", str(error))
        tasks.append(asyncio.gather(self.client.__aenter__(), return_exceptions=True))  # on_status reports a failure

    async def answer(self, number, coroutine):
        try:
            result = await coroutine
            self.report("reply", number, "ok", result.state or {} if isinstance(result, gamed.Room) else result)
        except gamed.GamedError as error:
            self.report("reply", number, error.code)

    def call(self, number, *args):
        soon(self.answer(number, self.client.call(*args)))

    def cast(self, *args):
        asyncio.get_running_loop().call_soon(self.client.cast, *args)

    def join(self, number, topic, payload=None):
        def on_event(event, value):
            if event == "state":
                self.see("state", topic, value)
            elif event == "lost":
                self.see("left", topic, value.code)
            elif value.get("topic") != topic:  # the others are in the player's own stream
                self.see("push", topic, event, value)

        soon(self.answer(number, self.client.join(topic, on_event, payload)))

    def link(self, number, token):
        soon(self.answer(number, self.client.link(token)))

    def erase(self, number):
        soon(self.answer(number, self.client.erase()))

    def clock(self):
        self.report("clock", round(self.client.server_time() - time.time()))

    def reconnect(self):
        self.client.reconnect()

    def close(self):
        soon(self.client.close())

    def inside(self, kind, *steps):
        self.planned[kind] = steps
        self.report("planned")

    def throw(self):
        raise PlannedError()

    def block(self, ms):
        time.sleep(ms / 1000)


async def main():
    asyncio.get_running_loop().set_exception_handler(log_unplanned)
    reader = asyncio.StreamReader(limit=1 << 20)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    apps = {}
    while line := await reader.readline():
        name, verb, *args = json.loads(line)
        getattr(apps.setdefault(name, App(name)), verb)(*args)


tasks = []
asyncio.run(main())
