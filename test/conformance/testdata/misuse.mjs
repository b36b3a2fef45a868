// Uses a client before it has connected, and after it was closed. Prints each outcome.
import { connect } from "../../../sdk/js/gamed-node.js";

const report = (promise) => promise.then(() => "ok", (error) => error.code).then(console.log);

const game = connect(process.argv[2], { name: "joe" });
await report(game.call("echo:", "x"));
game.close();
await report(game.call("echo:", "x"));
await report(game.join("chat:lobby"));
