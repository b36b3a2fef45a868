"""Uses a client before it was entered, and after it was closed. Prints each outcome."""
import asyncio
import sys

sys.path.insert(0, "../../../sdk/python")
import gamed


async def report(coroutine):
    try:
        print(await asyncio.wait_for(coroutine, 30))
    except (RuntimeError, gamed.GamedError) as error:
        print(str(error).split(":")[0])


async def main():
    game = gamed.connect(sys.argv[1], name="pam")
    await report(game.call("echo:", "x"))
    await report(game.join("chat:lobby"))
    async with game:
        room = await game.join("chat:lobby")
    await report(game.call("echo:", "x"))
    await report(room.call("say", {"text": "hello"}))
    await report(game.__aenter__())


asyncio.run(main())
