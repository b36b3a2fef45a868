import { connect, fetchConfig } from "../gamed.js";

const $ = (id) => document.getElementById(id);
const say = (text) => ($("note").textContent = text);
addEventListener("unhandledrejection", (e) => say(e.reason.message));

// The identity must outlast the tab. A server with --guests hands out tokens, and one without authentication takes any name.
async function newIdentity() {
  const reply = await fetch("../guest", { method: "POST" });
  return reply.ok ? { token: (await reply.json()).token } : { name: "player-" + Math.random().toString(36).slice(2, 8) };
}
const identity = localStorage.mail ? JSON.parse(localStorage.mail) : await newIdentity();
const client = connect((await fetchConfig("../config.json")).nodes, identity);
client.on("connected", () => {
  localStorage.mail = JSON.stringify(client.token ? { token: client.token } : identity); // the token may have been renewed
  say(`You are ${client.player}.`);
});
client.on("lost", (error) => {
  if (error.code === "bad_token" || error.code === "expired_token") delete localStorage.mail;
  say(error.message);
});

function item(...children) {
  const li = document.createElement("li");
  li.append(...children);
  return li;
}

async function refresh() {
  const [profile, ladder] = await Promise.all([client.call("profile:", "read"), client.call("ladder:", "top")]);
  const link = (code) => Object.assign(document.createElement("a"), { href: "?code=" + code, textContent: code });
  $("coins").textContent = profile.coins;
  $("claim").disabled = profile.has_claimed;
  $("matches").replaceChildren(...Object.entries(profile.matches).map(([code, isMine]) => item(link(code), isMine ? ": your turn" : "")));
  $("top").replaceChildren(...(ladder.top ?? []).map((place) => item(`${place.name}: ${place.score}`)));
  $("champion").textContent = ladder.champion && `The last champion was ${ladder.champion}.`;
}

function drawMatch({ state }) {
  $("match").hidden = false;
  $("stones").textContent = `Stones: ${state.stones}`;
  $("moves").disabled = state.turn !== client.player;
  if (state.winner) $("turn").textContent = `${state.winner} has won.`;
  else if (state.turn) $("turn").textContent = `${state.turn} must move by ${new Date(state.deadline).toLocaleString()}.`;
  else $("turn").textContent = `Send the code ${code} to a friend.`;
  refresh();
}

$("claim").onclick = () => client.call("profile:", "claim").then(refresh);
$("create").onclick = async () => (location.search = "code=" + (await client.call("mail:", "create")).code);
addEventListener("focus", refresh);
await refresh();

// The page never calls leave, because that would give up the seat.
const code = new URLSearchParams(location.search).get("code")?.trim().toUpperCase();
if (code) {
  const room = await client.join("mail:" + code, { sync: drawMatch });
  $("moves").onclick = ({ target }) => target.value && room.call("take", { stones: Number(target.value) });
}
