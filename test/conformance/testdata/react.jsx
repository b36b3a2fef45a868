// Renders two games with gamed/react. The page's title becomes "ok", or says what failed.
import React from "react";
import { createRoot } from "react-dom/client";
import { connect } from "gamed";
import { useRoom } from "gamed/react";
import { Match } from "./readme.jsx";

const TOPIC = "pond:a";
const game = connect(location.hash.slice(1), { name: "ann" });
const container = document.querySelector("main");
const root = createRoot(container);
const renders = { carp: 0, pike: 0 };

const Fish = React.memo(({ name, fish }) => {
  renders[name]++;
  return `${name} ${fish.x};`;
});

function Pond({ name }) {
  const { state, error } = useRoom(game, TOPIC);
  return state ? <Fish name={name} fish={state.fish[name]} /> : String(error);
}

function render(...names) {
  root.render(<React.StrictMode>{names.map((name) => <Pond key={name} name={name} />)}</React.StrictMode>);
}

async function until(what, condition) {
  while (!(await condition())) {
    document.title = `waiting for ${what}; the page shows "${container.textContent}"`;
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

function check(what, got, want) {
  if (got !== want) throw new Error(`${what} = ${got}, want ${want}`);
}

const shows = (text) => until(text, () => container.textContent === text);
const swim = (name) => game.call(TOPIC, "swim", { name });

async function play() {
  check("React's version", parseInt(React.version), 18);
  let strayEvents = 0;
  const stray = () => strayEvents++;
  game.on("push", stray).off("push", stray);

  render("carp");
  await shows("carp 0;");
  render("carp", "pike");
  await shows("carp 0;pike 0;");

  const removed = { sync: stray };
  const joined = game.join(TOPIC, removed);
  await game.leave(TOPIC, removed);
  const room = await joined;
  await swim("pike");
  await shows("carp 0;pike 1;");

  const before = { state: room.state, renders: renders.pike };
  await swim("carp");
  await shows("carp 1;pike 1;");
  check("the carp in the earlier state", before.state.fish.carp.x, 0);
  check("renders of the unchanged pike", renders.pike, before.renders);

  const rejection = await game.join(TOPIC, { sync: stray }, { tooLarge: 2n ** 64n }).catch((error) => error.code);
  check("the code of an invalid join", rejection, "invalid");
  render("pike");
  await shows("pike 1;");
  await swim("pike");
  await shows("pike 2;");
  check("events for removed listeners", strayEvents, 0);

  render();
  await shows("");
  await swim("pike"); // only a member may
  await game.join(TOPIC, removed);
  await game.leave(TOPIC, removed);
  check("a call after the last listener has left", await swim("pike").catch((error) => error.code), "forbidden");
}

async function keepSeat() {
  const host = connect(location.hash.slice(1), { name: "bob" });
  const { topic } = await host.call("match:", "create");
  await host.join(topic);
  const mount = async (text) => {
    render();
    await shows("");
    root.render(<React.StrictMode><Match game={game} topic={topic} /></React.StrictMode>);
    await until(text, () => container.textContent.includes(text));
  };

  await mount("Leave bob and ann");
  await mount("Leave bob and ann");
  container.querySelector("button").click();
  await until("the end of the match", () => container.textContent.includes("you have left"));
  await mount("invitation");
}

// The page mounts while the server cannot be reached, for longer than a join may take.
async function leaveTunnel() {
  const { WebSocket } = globalThis;
  globalThis.WebSocket = class {
    constructor() {
      throw new Error("no network");
    }
  };
  const phone = connect(location.hash.slice(1), { name: "cat", timeout: 500 }).on("error", () => {});
  const Status = () => {
    const { state, error } = useRoom(phone, TOPIC);
    return state ? "joined" : String(error?.code);
  };
  root.render(<React.StrictMode><Status /></React.StrictMode>);
  await shows("timeout");
  globalThis.WebSocket = WebSocket;
  await shows("joined");
}

play()
  .then(keepSeat)
  .then(leaveTunnel)
  .then(() => "ok", (error) => `failed: ${error.message}`)
  .then((result) => (document.title = result));
