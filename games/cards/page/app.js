import { connect, fetchConfig } from "../gamed.js";

const $ = (selector) => document.querySelector(selector);
const say = (text) => ($("#note").textContent = text);
addEventListener("unhandledrejection", (e) => say(e.reason.message));
addEventListener("error", (e) => say(e.error?.message ?? e.message)); // such as a rejected join that is awaited at the top level

const LOBBY = "cards:", HAND = 5, TURN_MS = 15000;
const RANKS = ["7", "8", "9", "10", "J", "Q", "K", "A"];
const SUITS = [["♣", "clubs"], ["♦", "diamonds"], ["♠", "spades"], ["♥", "hearts"]];

// A tab keeps its name, so a reload comes back to its table.
sessionStorage.name ||= "guest-" + Math.random().toString(36).slice(2, 6);
const { nodes } = await fetchConfig("../config.json");
const client = connect(nodes, { name: sessionStorage.name });
const handlers = { sync: ({ state }) => draw(state), lost: () => location.assign("./") };
let room;

client.on("reconnecting", () => say("The connection broke. Looking for another node…"));
client.on("connected", ({ resumed }) => (resumed ? say("") : showQueue(false)));
client.on("push", ({ topic, event, payload }) => {
  if (topic) return;
  if (event === "matched") sit(payload.topic);
  if (event === "unmatched") showQueue(false, payload.reason);
});

for (const button of $("#stakes").children) {
  button.onclick = async () => {
    await client.call(LOBBY, "queue", { stake: +button.dataset.stake });
    showQueue(true, "Looking for an opponent with the same stake…");
  };
}
$("#cancel").onclick = () => client.call(LOBBY, "cancel").finally(() => showQueue(false));
$("#again").onclick = () => room.leave().finally(() => location.assign("./"));

function showQueue(isWaiting, text = "") {
  [$("#stakes").hidden, $("#cancel").hidden] = [isWaiting, !isWaiting];
  say(text);
}

async function showWallet() {
  const wallet = await client.call(LOBBY, "wallet");
  $("#wallet").textContent = `${wallet.coins} coins · rating ${wallet.rating}`;
  return wallet;
}

async function sit(topic, spectator = false) {
  room = await client.join(topic, handlers, { spectator });
  $("#watch a").href = "?watch=" + encodeURIComponent(topic);
  showQueue(false);
}

function cardOf(number, tag = "div") {
  const card = Object.assign(document.createElement(tag), { className: "card back" });
  if (number === undefined) return card;
  const [sign, suit] = SUITS[number >> 3], rank = RANKS[number % 8];
  return Object.assign(card, { className: number & 8 ? "card red" : "card", textContent: `${rank}\n${sign}`, ariaLabel: `${rank} of ${suit}` });
}

// The page is drawn from room.state alone. So it is right after a reconnect, too.
function draw(state) {
  const { phase, seats, turn, move, trick, hand, playable } = state;
  const own = seats.findIndex((seat) => seat.name === client.player);
  const near = Math.max(own, 0), isPlaying = phase === "playing";
  for (const [id, index] of [["#near", near], ["#far", 1 - near]]) {
    const { name, rating, tricks } = seats[index];
    const texts = [`${index === own ? "you" : name} · ${rating}`, "●".repeat(tricks) + "○".repeat(Math.max(3 - tricks, 0))];
    $(id).replaceChildren(...texts.map((textContent) => Object.assign(document.createElement("span"), { textContent })));
    $(id).classList.toggle("turn", isPlaying && turn === index);
    const left = isPlaying ? HAND - (move >> 1) - (move % 2 && turn !== index) : 0;
    $(id + "-hand").replaceChildren(...Array.from({ length: left }, () => cardOf()));
  }
  const playOf = (card) => ({ disabled: !playable.includes(card), onclick: () => room.call("play", { card, move }) });
  if (hand.length) $("#near-hand").replaceChildren(...hand.map((card) => Object.assign(cardOf(card, "button"), playOf(card))));
  $("#trick").replaceChildren(...trick.map((card) => cardOf(card)));
  $("#trick").classList.toggle("taken", trick.length === 2);
  $("#pot").textContent = seats[0].pot + seats[1].pot || "";
  $("#status").textContent = statusOf(state, own);
  $("#again").hidden = isPlaying || phase === "staking";
  $("#near-hand").hidden = !$("#again").hidden;
  document.body.dataset.view = "table";
  if (move === 0 || !isPlaying) awaitWallet(isPlaying);
}

function statusOf({ phase, seats, turn, move, stopped }, own) {
  const winner = seats.findIndex((seat) => seat.won);
  if (phase === "staking") return "Collecting the stakes…";
  if (phase === "called off") return "Called off. The stakes go back.";
  if (phase === "over") return `${winner === own ? "You win" : seats[winner].name + " wins"} ${seats[winner].won} coins.`;
  if (stopped) return "The table waits: a server has a fault. The clock stands until the players are back.";
  if (turn !== own) return `${seats[turn].name} is thinking…`;
  return move % 2 ? "Your turn: follow suit if you can." : "Your turn: lead a card.";
}

// The payout reaches the wallet a moment after the table shows it.
async function awaitWallet(isPlaying) {
  const { table } = await showWallet();
  if (table && table === room?.topic && !isPlaying) setTimeout(awaitWallet, 300, room.state.phase === "playing");
}

setInterval(() => {
  if (room?.state.stopped && room.state.phase === "playing") return; // the clock stands
  const left = room?.state.phase === "playing" ? Math.max(room.state.until - client.serverTime(), 0) : null;
  $("#clock").textContent = left === null ? "" : Math.ceil(left / 1000);
  document.body.style.setProperty("--set", left === null ? "" : `${100 - (100 * left) / TURN_MS}%`);
}, 250);

$("#fan").append(...[3, 12, 21, 30, 23].map((card) => cardOf(card)));
[...$("#fan").children].forEach((card, i) => card.style.setProperty("--place", i - 2));
const watched = new URLSearchParams(location.search).get("watch");
const { table } = await showWallet();
if (watched || table) sit(watched || table, Boolean(watched));
