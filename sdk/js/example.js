// A chat for the terminal: node example.js ann
import { createInterface } from "node:readline";
import { connect } from "./gamed-node.js";

const game = connect("localhost:7300", { name: process.argv[2] || "ann" });
game.on("reconnecting", () => console.log("(looking for another node)"));
const room = await game.join("chat:lobby", {
  said: ({ from, text }) => console.log(`${from}: ${text}`),
});
createInterface({ input: process.stdin }).on("line", (text) => room.call("say", { text }));
