"""Says hello in the chat, and shows for a minute what happens there: python3 example.py"""
import asyncio
import gamed

async def main():
    async with gamed.connect("localhost:7300", name="ann") as game:
        room = await game.join("chat:lobby", print)
        await room.call("say", {"text": "hello"})
        await asyncio.sleep(60)
asyncio.run(main())
