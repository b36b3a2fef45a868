import { connect, fetchConfig } from "../gamed.js";

const $ = (selector) => document.querySelector(selector);
const say = (text) => ($("#note").textContent = text);
addEventListener("unhandledrejection", (e) => say(e.reason.message));
addEventListener("error", (e) => say(e.error?.message ?? e.message)); // such as a rejected join that is awaited at the top level

const { nodes } = await fetchConfig("../config.json");
const client = connect(nodes, { name: "guest-" + Math.random().toString(36).slice(2, 6) });
const canvas = $("canvas"), pen = canvas.getContext("2d");
let view, me;

const { topic } = await client.call("duel:", "find");
const room = await client.join(topic, {
  state: ({ team }) => say(`You are ${client.player} in team ${team}.`),
  sync: ({ state }) => draw((view = state)),
  hit: ({ by, victim }) => say(`${by} hit ${victim}.`),
  won: ({ team }) => say(`Team ${team} has won. The next round begins.`),
  lost: () => say("The match is over. Reload the page for another one."),
});
addEventListener("pagehide", () => client.close());

function circle({ x, y }, radius) {
  const path = new Path2D();
  path.arc(x, y, radius, 0, 2 * Math.PI);
  return path;
}

function draw({ mates, score }) {
  [$("#red").textContent, $("#blue").textContent] = score;
  me = mates.find((mate) => mate.name === client.player);
  canvas.ariaLabel = `You are at ${me.x}, ${me.y}. ${me.near === 1 ? "An enemy is within reach." : ""}`;
  pen.clearRect(0, 0, view.size, view.size);
  pen.fillStyle = pen.strokeStyle = getComputedStyle($("#" + view.team)).color;
  Object.assign(pen, { font: "28px system-ui", textAlign: "center", lineWidth: 3 });
  for (const mate of mates) {
    pen.globalAlpha = mate === me ? 0.5 : 0.15;
    pen[mate.near === 1 ? "fill" : "stroke"](circle(mate, mate.near * view.reach));
    pen.globalAlpha = 1;
    pen.fill(circle(mate, 14));
    pen.fillText(mate === me ? "you" : mate.name, mate.x, mate.y - 26);
  }
}

// The server keeps the direction, so only changes are sent.
let direction = "0,0";
function steer(dx, dy) {
  if (direction === `${dx},${dy}`) return;
  direction = `${dx},${dy}`;
  room.call("move", { dx, dy });
}

const strike = async () => (await room.call("strike")).hit || say("Missed.");
$("#strike").onclick = strike;

const held = new Set();
onkeydown = onkeyup = (e) => {
  if (e.key !== " " && !e.key.startsWith("Arrow")) return;
  e.preventDefault();
  if (e.key === " " && e.type === "keydown" && !e.repeat) strike();
  held[e.type === "keydown" ? "add" : "delete"](e.key);
  steer(held.has("ArrowRight") - held.has("ArrowLeft"), held.has("ArrowDown") - held.has("ArrowUp"));
};
onblur = canvas.onpointerup = () => {
  held.clear();
  steer(0, 0);
};
canvas.onpointerdown = canvas.onpointermove = (e) => {
  if (!e.buttons || !me) return;
  canvas.setPointerCapture(e.pointerId);
  const scale = view.size / canvas.clientWidth, toward = (d) => (Math.abs(d) < 40 ? 0 : Math.sign(d));
  steer(toward(e.offsetX * scale - me.x), toward(e.offsetY * scale - me.y));
};
