// Lets the conformance suite (test/conformance) play with the JavaScript client, in Node and in a browser.

const PLANNED = new Error("the transcript makes this handler fail");

/** Returns the function that takes the suite's commands. `report` sends a line to the suite. See the suite's README. */
export function driver(connect, report) {
  const apps = {};
  return ([name, verb, ...args]) => {
    apps[name] = apps[name] || app(connect, (...what) => report([name, ...what]));
    apps[name][verb](...args);
  };
}

// Returns the commands of one client.
function app(connect, report) {
  let client;
  const planned = {}; // report → the commands to run inside the callback that makes it next
  const see = (kind, ...what) => {
    report(kind, ...what);
    const steps = planned[kind] || [];
    delete planned[kind];
    for (const [verb, ...args] of steps) commands[verb](...args);
  };
  const answer = (number, promise) =>
    promise.then(
      (result) => report("reply", number, "ok", result),
      (error) => report("reply", number, error.code)
    );
  const nextToken = async (tokens) => {
    const token = tokens.length > 1 ? tokens.shift() : tokens[0];
    if (token === null) throw new Error("the login service is down");
    return token;
  };
  const handlers = {}; // topic → the one object for all its joins, so that each event is reported once
  const handlersOf = (topic) => {
    const handler = (event) => (value) => {
      if (event === "state") see("state", topic, value);
      else if (event === "lost") see("left", topic, value.code);
      else if (value.topic !== topic) see("push", topic, event, value); // the others are in the player's own stream
    };
    handlers[topic] = handlers[topic] || new Proxy({}, { get: (_, event) => handler(event) });
    return handlers[topic];
  };
  const commands = {
    connect({ addresses, tokens, timeout, errors, ...options }) {
      if (tokens) options.token = () => nextToken(tokens);
      try {
        client = connect(addresses, { ...options, timeout: timeout * 1000 });
      } catch (error) {
        return report("invalid", error.message);
      }
      client
        .on("connected", (detail) => see("connected", detail))
        .on("reconnecting", () => see("reconnecting"))
        .on("error", (error) => errors && see("error", error.message))
        .on("lost", (error) => see("lost", error.code))
        .on("push", ({ topic, event, payload }) => topic === "" && see("push", topic, event, payload));
    },
    call: (number, ...args) => answer(number, client.call(...args)),
    cast: (...args) => client.cast(...args),
    join(number, topic, payload) {
      const joined = client.join(topic, handlersOf(topic), payload);
      answer(number, joined.then((room) => room.state || {}));
    },
    link: (number, token) => answer(number, client.link(token)),
    erase: (number) => answer(number, client.erase()),
    clock: () => report("clock", Math.round((client.serverTime() - Date.now()) / 1000)),
    reconnect: () => client.reconnect(),
    close: () => client.close(),
    inside: (kind, ...steps) => {
      planned[kind] = steps;
      report("planned");
    },
    throw() {
      throw PLANNED;
    },
    block(ms) {
      for (const end = Date.now() + ms; Date.now() < end; );
    },
  };
  return commands;
}

if (typeof process === "object") {
  const { createInterface } = await import("node:readline");
  const { connect } = await import("./gamed-node.js");
  globalThis.reportError = (error) => error === PLANNED || console.error(error);
  const command = driver(connect, (what) => process.stdout.write(JSON.stringify(what) + "\n"));
  createInterface({ input: process.stdin })
    .on("line", (line) => command(JSON.parse(line)))
    .on("close", () => process.exit());
}
