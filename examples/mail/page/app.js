import { connect, fetchConfig } from "../gamed.js";

const $ = (id) => document.getElementById(id);
const say = (text) => ($("note").textContent = text);
addEventListener("unhandledrejection", (e) => say(e.reason.message));
addEventListener("error", (e) => say(e.error?.message ?? e.message)); // such as a rejected join that is awaited at the top level

// The guest's token must outlast the tab.
const { nodes } = await fetchConfig("../config.json");
const client = connect(nodes, { guest: true, token: localStorage.mailToken });
client.on("connected", () => {
  localStorage.mailToken = client.token; // it may have been renewed
  say("");
});
client.on("reconnecting", () => say("Reconnecting…")).on("error", (error) => say(error.message));
client.on("lost", (error) => {
  if (error.code === "bad_token" || error.code === "expired_token") delete localStorage.mailToken;
  say(error.message);
});

function item(...children) {
  const li = document.createElement("li");
  li.append(...children);
  return li;
}

async function refresh() {
  const [profile, ladder] = await Promise.all([client.call("profile:", "read"), client.call("ladder:", "top")]);
  const nameOf = (player) => ladder.nicknames[player] || player;
  const link = (code) => Object.assign(document.createElement("a"), { href: "?code=" + code, textContent: code });
  $("coins").textContent = profile.coins;
  $("claim").disabled = profile.has_claimed;
  $("matches").replaceChildren(...Object.entries(profile.matches).map(([code, isMine]) => item(link(code), isMine ? "your turn" : "")));
  $("top").replaceChildren(...(ladder.top ?? []).map((place) => item(`${nameOf(place.name)}: ${place.score}`)));
  $("champion").textContent = ladder.champion && `The last champion was ${nameOf(ladder.champion)}.`;
}

function drawMatch({ state }) {
  const who = (player) => (player === client.player ? "You" : "Your opponent");
  $("match").hidden = false;
  $("stones").textContent = `Stones: ${state.stones}`;
  $("moves").disabled = state.turn !== client.player;
  if (state.winner) $("turn").textContent = `${who(state.winner)} won.`;
  else if (state.turn) $("turn").textContent = `${who(state.turn)} must move by ${new Date(state.deadline).toLocaleString()}.`;
  else $("turn").textContent = `Send the code ${code} to a friend.`;
  refresh();
}

$("claim").onclick = () => client.call("profile:", "claim").then(refresh);
$("create").onclick = async () => (location.search = "code=" + (await client.call("mail:", "create")).code);
addEventListener("focus", refresh);

const pick = (...words) => words[Math.floor(Math.random() * words.length)];
function rename(text) {
  const nickname = text?.trim() || `${pick("Brave", "Clever", "Lucky", "Swift")} ${pick("Fox", "Otter", "Owl", "Panda", "Tiger")}`;
  $("nickname").value = localStorage.nickname = nickname;
  return client.call("profile:", "rename", { nickname });
}
$("nickname").onchange = ({ target }) => rename(target.value);
await rename(localStorage.nickname);
await refresh();

// The page never calls leave, because that would give up the seat.
const code = new URLSearchParams(location.search).get("code")?.trim().toUpperCase();
if (code) {
  const room = await client.join("mail:" + code, { sync: drawMatch });
  $("moves").onclick = ({ target }) => target.value && room.call("take", { stones: Number(target.value) });
}
