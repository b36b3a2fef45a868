import { connect } from "./gamed";
import type { TypedClient } from "./games";

export async function play() {
  const game = connect("ws://localhost:7300", { name: "ann" }) as TypedClient;
  const room = await game.join("chat:lobby", { said: (line) => line.text.length, state: (now) => now.members.length });
  const offset: number = (await room.call("say", { text: "hello" })).offset;
  const balance: number = (await game.call("bank:", "balance")).balance;
  const found: string = (await game.call("duel:", "find")).topic;
  await game.call("duel:ranks", "top");
  const duel = await game.join((await game.call("duel:", "find")).topic, { state: (view) => view.mates.length });
  const listed = await game.join((await game.call("duel:", "list")).rooms[0].topic);
  await game.join((await game.call("cards:", "wallet")).table, { state: (view) => view.hand });

  // @ts-expect-error: a misspelt event
  await room.call("sya", { text: "hello" });
  // @ts-expect-error: a misspelt key
  await room.call("say", { txet: "hello" });
  // @ts-expect-error: no payload
  await room.call("say");
  // @ts-expect-error: a misspelt push
  await game.join("chat:lobby", { siad: () => {} });
  // @ts-expect-error: a key that the synchronized state lacks
  (await game.join("cards:1")).state.nothing;
  // @ts-expect-error: a room that was found has types
  await duel.call("mvoe");
  // @ts-expect-error: so has one that was listed
  await listed.call("mvoe");
  // @ts-expect-error: no such game
  await game.join("chess:1");
  return [offset, balance, found];
}
