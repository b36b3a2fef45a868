import { connect, fetchConfig } from "../gamed.js";

const $ = (selector) => document.querySelector(selector);
const say = (text) => $("#log").prepend(Object.assign(document.createElement("li"), { textContent: text }));
addEventListener("unhandledrejection", (e) => say(e.reason.message));
addEventListener("error", (e) => say(e.error?.message ?? e.message)); // such as a rejected join that is awaited at the top level

const name = "guest-" + Math.random().toString(36).slice(2, 8);
const match = new URLSearchParams(location.search).get("match");
const topic = "odds:" + (match ?? name);
const { nodes } = await fetchConfig("../config.json");
const client = connect(nodes, { name });

client.on("push", ({ topic, event, payload }) => {
  if (topic !== "") return;
  $("#chips").textContent = payload.chips;
  if (event === "paid") say(`You have won ${payload.won} chips.`);
  if (event === "verdict") say(payload.refused ? `Bet ${payload.bet} is void: ${payload.refused}.` : `Bet ${payload.bet} stands.`);
});

// Without a match, the page is its own feed. That needs the role "feed", which everybody has on a server without authentication.
async function simulate(minute) {
  const kind = minute === 90 ? "end" : minute > 0 && Math.random() < 0.09 ? "goal" : "clock";
  await client.call(topic, "event", { seq: minute + 1, kind, minute, team: Math.random() < 0.55 ? 0 : 1 });
  if (kind !== "end") setTimeout(simulate, 2000, minute + 3);
}

function show({ version, goals, minute, odds, is_over }) {
  $("#goals").textContent = goals.join(" : ");
  $("#minute").textContent = is_over ? "Full time" : `Minute ${minute}`;
  document.querySelectorAll("button").forEach((button, outcome) => {
    button.disabled = is_over;
    button.lastChild.textContent = (odds[outcome] / 100).toFixed(2);
    button.onclick = () => client.call(topic, "bet", { outcome, stake: 100, version });
  });
}

if (!match) await simulate(0);
$("#chips").textContent = (await client.call(topic, "slip")).chips;
await client.join(topic, { state: show, odds: show });
