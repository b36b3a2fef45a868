"""Lets the conformance suite (test/conformance) play with the Python client. See its README for the commands and reports."""

import asyncio
import json
import sys
import time

import gamed

clients = {}


def report(*what):
    print(json.dumps(what), flush=True)


def connect(name, options):
    tokens = options.pop("tokens", None)
    if tokens:
        options["token"] = lambda: tokens.pop(0) if tokens[1:] else tokens[0]

    def on_status(state, detail):
        shown = {"connected": detail, "lost": getattr(detail, "code", None)}.get(state)
        report(name, state, *([] if shown is None else [shown]))

    def on_push(topic, event, payload):
        if event != "state":  # the room reports that
            report(name, "push", topic, event, payload)

    client = gamed.connect(*options.pop("addresses"), on_status=on_status, on_push=on_push, **options)
    clients[name] = client
    return client.__aenter__()


async def answer(name, number, coroutine):
    try:
        result = await coroutine
        report(name, "reply", number, "ok", result.state if isinstance(result, gamed.Room) else result)
    except gamed.GamedError as error:
        report(name, "reply", number, error.code)


async def command(name, verb, *args):
    try:
        if verb == "connect":
            return await connect(name, *args)
        client = clients[name]
        if verb == "call":
            await answer(name, args[0], client.call(*args[1:]))
        elif verb == "join":
            def on_event(event, payload):
                if event == "state":
                    report(name, "state", args[1], payload)

            await answer(name, args[0], client.join(args[1], on_event))
        elif verb == "clock":
            report(name, "clock", round(client.server_time() - time.time()))
        elif verb == "close":
            await client.close()
    except gamed.GamedError:
        pass  # the login failed, which on_status has reported


async def main():
    reader = asyncio.StreamReader(limit=1 << 20)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    tasks = []
    while line := await reader.readline():
        tasks.append(asyncio.ensure_future(command(*json.loads(line))))


asyncio.run(main())
