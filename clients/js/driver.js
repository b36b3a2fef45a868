// Lets the conformance suite (test/conformance) play with the JavaScript client, in Node and in a browser.
import { connect } from "./gamed.js";

/** Returns the function that takes the suite's commands. `report` sends a line to the suite. See the suite's README. */
export function driver(report) {
  const clients = {};
  const answer = (name, number, promise) =>
    promise.then(
      (result) => report([name, "reply", number, "ok", result]),
      (error) => report([name, "reply", number, error.code])
    );
  return ([name, verb, ...args]) => {
    const client = clients[name];
    if (verb === "connect") {
      const { addresses, tokens, ...options } = args[0];
      if (tokens) options.token = async () => (tokens.length > 1 ? tokens.shift() : tokens[0]);
      if (options.timeout) options.timeout *= 1000;
      clients[name] = connect(addresses, options)
        .on("connected", (detail) => report([name, "connected", detail]))
        .on("reconnecting", () => report([name, "reconnecting"]))
        .on("lost", (error) => report([name, "lost", error.code]))
        .on("push", ({ topic, event, payload }) => event === "state" || report([name, "push", topic, event, payload]));
    } else if (verb === "call") answer(name, args[0], client.call(...args.slice(1)));
    else if (verb === "join") {
      const state = (payload) => report([name, "state", args[1], payload]);
      answer(name, args[0], client.join(args[1], { state }).then((room) => room.state));
    } else if (verb === "clock") report([name, "clock", Math.round((client.serverTime() - Date.now()) / 1000)]);
    else if (verb === "close") client.close();
  };
}

if (typeof process === "object") {
  const { createInterface } = await import("node:readline");
  const command = driver((what) => process.stdout.write(JSON.stringify(what) + "\n"));
  createInterface({ input: process.stdin })
    .on("line", (line) => command(JSON.parse(line)))
    .on("close", () => process.exit());
}
