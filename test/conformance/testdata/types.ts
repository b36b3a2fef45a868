// The types of gamed.d.ts, used as an app would. The test compiles this file and does not run it.
import { connect, GamedError, Room } from "../../../sdk/js/gamed";
async function f() {
  const game = connect(["ws://localhost:7300"], { token: async () => "x", session: "last" });
  game.on("connected", ({ resumed }) => console.log(resumed)).on("lost", (e: GamedError) => console.log(e.code));
  const room: Room = await game.join("chat:lobby", { said: ({ from }) => from, state: (s) => s.count });
  game.on("error", (e) => console.log(e.code, game.token));
  const isQueued: boolean = (await game.join("duel:a", {}, { spectator: true })).cast("move", { dx: 1 });
  const n: number = game.serverTime() + game.latency;
  // @ts-expect-error: the event is called "connected"
  game.on("connect", () => {});
  // @ts-expect-error: a payload goes in behind the event
  await room.call({ text: "hi" });
  await room.call("say", { text: String(n) });
}
f();
