"""Runs the recipes of the README, which the test pastes in. The variables are those that the recipes use."""
import asyncio
import inspect
import sys

from gamed import Client, connect

address, topic, account_token = "localhost:7300", "pond:a", sys.argv[2]
on_event = show = print
stored = None


async def get_token():
    return sys.argv[1]


async def expect_tls(code):
    """The node has no certificate, so a client that uses TLS must report an error."""
    errors = asyncio.Queue()
    login = asyncio.ensure_future(eval(code[:-1] + ", on_error=errors.put_nowait)").__aenter__())
    await asyncio.wait_for(errors.get(), 60)
    login.cancel()


async def run(recipe):
    print(recipe)
    code = recipe.replace("await ", "").replace("(…", "(address").replace(", …", "")
    if code.startswith("connect") and "token=" not in code and "guest=" not in code:
        code = code[:-1] + ", guest=True)"
    if "tls=" in code:
        return await expect_tls(code)

    async with connect(address, guest=True) as game:
        room = await game.join("pond:b", on_event)
        result = eval(code)
        if isinstance(result, Client):
            async with result:
                await result.join(topic, on_event)
        elif inspect.isawaitable(result):
            await result


for recipe in [RECIPES]:
    asyncio.run(run(recipe))
