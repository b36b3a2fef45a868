// The page of `gamed demo`: a player of its quiz show. All talk with the server goes through gamed.js, the JavaScript client.
import { connect } from "./gamed.js";

const $ = (id) => document.getElementById(id);
const body = document.body;
const quiet = matchMedia("(prefers-reduced-motion: reduce)").matches;
const config = await (await fetch("config.json")).json();

let game, room;
let question = null; // the open one, or the last one
let choice = null; // of this player in it
let alive = false; // may still win; else guesses along, and nothing is sent
let closes = 0; // when the question closes, in ms of performance.now()
let sunset = []; // the animations that show the time

const show = (view, sky) => {
  body.dataset.view = view;
  body.dataset.sky = sky;
};
const plural = (n, word) => `${n} ${word}${n === 1 ? "" : "s"}`;

// ---- join ----

$("rivals").textContent = config.bots;
$("enter").onsubmit = (event) => {
  event.preventDefault();
  const name = ($("name").value.trim() || "ann").replace(/\s+/g, "-").replace(/[^\w.-]/g, "");
  if (!name || /^(bot-|host$)/i.test(name)) return ($("refused").textContent = "Choose another name, of letters and digits.");
  enter(name);
};

async function enter(name, session) {
  sessionStorage.name = name; // a reload goes on with the same player
  game = connect(config.nodes, { name, session });
  game.on("connected", connected).on("reconnecting", reconnecting).on("lost", lost);
  try {
    room = await game.join(config.topic, { state, question: opened, result, verdict, winners });
  } catch (error) {
    if (game.state !== "lost") lost(error);
  }
}

// ---- the show ----

// The room as it is now: after the join, and when this player was away for too long.
function state(now) {
  alive = now.alive;
  $("crowd").textContent = plural(now.players, "player");
  if (now.question) ask(now.question, now.answer);
  else if (now.phase === "lobby" || now.phase === "over") wait("The next show is about to start.");
  else wait("A show is running. You can guess along from the next question.");
}

function wait(text) {
  show("wait", "dawn");
  $("hello").textContent = `You are in, ${game.player}.`;
  $("soon").textContent = text;
  $("faces").replaceChildren(...Array.from({ length: config.bots + 1 }, (_, i) => dot(i, i === Math.floor(config.bots / 2))));
}

function dot(i, me) {
  const face = document.createElement("i");
  face.style.setProperty("--i", i);
  if (me) face.className = "me";
  return face;
}

function opened(q) {
  if (q.q === 1) alive = true; // a new show: everybody in the room plays
  ask(q);
}

function ask(q, answer = null) {
  question = q;
  choice = answer;
  body.classList.remove("told");
  body.classList.toggle("chosen", choice !== null);
  $("step").textContent = `Question ${q.q} of ${q.of}${alive ? "" : " · you are watching, guess along"}`;
  $("question").textContent = q.text;
  $("choices").replaceChildren(...q.choices.map(button));
  note(choice === null ? "" : "Your answer is in.");
  show("ask", "noon");
  set(q.closes_in_ms);
}

function button(text, i) {
  const b = document.createElement("button");
  b.style.setProperty("--i", i);
  b.append(element("b", "ABCDEFGH"[i]), element("span", text), element("small", ""));
  b.className = i === choice ? "mine" : "";
  b.disabled = choice !== null;
  b.onclick = () => choose(i);
  return b;
}

function element(tag, text) {
  const e = document.createElement(tag);
  e.textContent = text;
  return e;
}

async function choose(i) {
  const q = question.q;
  choice = i;
  body.classList.add("chosen");
  [...$("choices").children].forEach((b, n) => {
    b.disabled = true;
    b.classList.toggle("mine", n === i);
  });
  if (!alive) return note("Just a guess: you play again in the next show.");
  note("Sending your answer …");
  try {
    await room.call("answer", { q, choice: i });
    if (question.q === q && !body.classList.contains("told")) note("Your answer is in. It counts, even if this node dies.");
  } catch (error) {
    if (question.q === q) note(error.code === "too_late" ? "Too late: the sun had set." : `Not accepted: ${error.message}`, "bad");
  }
}

function result({ q, answer, counts, alive: left }) {
  if (!question || question.q !== q) return;
  const right = choice === answer;
  const all = Math.max(1, counts.reduce((a, b) => a + b, 0));
  stopSun();
  body.classList.add("chosen", "told");
  [...$("choices").children].forEach((b, i) => {
    b.disabled = true;
    b.classList.toggle("right", i === answer);
    b.style.setProperty("--share", counts[i] / all);
    b.lastChild.textContent = counts[i];
  });
  show("ask", right ? "morning" : "night");
  const others = `${plural(left, "player")} still in.`;
  if (right) note(alive ? `Right! ${others}` : `Right, well guessed. ${others}`, "good");
  else note(choice === null ? `No answer from you. ${others}` : `It was ${question.choices[answer]}. ${others}`, "bad");
}

// Whether this player is still in: the server's word.
function verdict({ alive: still }) {
  alive = still;
}

function winners({ count, share, names }) {
  const won = names.includes(game.player) || (alive && count > names.length); // the server names the first 20
  if (won) names = [game.player, ...names.filter((name) => name !== game.player)];
  setTimeout(() => {
    show("end", count ? "morning" : "night");
    $("prize").textContent = count ? `${plural(count, "winner")} · ${share} coins each` : "Nobody is left";
    $("outcome").textContent = won ? `You won ${share} coins.` : count ? "The sun has set on the others." : "The quiz wins.";
    $("names").replaceChildren(
      ...names.map((name, i) => {
        const li = element("li", name);
        li.style.setProperty("--i", i);
        if (name === game.player) li.className = "me";
        return li;
      })
    );
    if (won) confetti();
    countdown(Math.round(config.between / 1000));
  }, 300); // after the last result
}

function countdown(seconds) {
  if (body.dataset.view !== "end") return;
  $("again").textContent = seconds > 0 ? `The next show starts in ${seconds} s.` : "The next show starts now.";
  if (seconds > 0) setTimeout(countdown, 1000, seconds - 1);
}

function note(text, mood = "") {
  $("note").textContent = text;
  $("note").className = mood;
}

// ---- the sun ----

function set(ms) {
  stopSun();
  closes = performance.now() + ms;
  const time = { duration: ms, fill: "forwards" };
  const sun = document.querySelector(".sun");
  if (!quiet) sunset.push(sun.animate([{ transform: "translateY(0%)" }, { transform: "translateY(118%)" }], time));
  sunset.push(document.querySelector(".dusk").animate([{ opacity: 0 }, { opacity: 0.25, offset: 0.45 }, { opacity: 1 }], time));
  tick(question);
}

function stopSun() {
  sunset.splice(0).forEach((animation) => animation.cancel());
  closes = 0;
}

function tick(of) {
  if (!closes || of !== question) return;
  const left = Math.max(0, closes - performance.now());
  const clock = $("clock");
  const text = String(Math.ceil(left / 1000));
  if (clock.textContent !== text) {
    clock.textContent = text;
    clock.classList.toggle("beat", false);
    if (left <= 3000) requestAnimationFrame(() => clock.classList.add("beat"));
  }
  if (left) setTimeout(tick, 100, of);
}

function confetti() {
  const colours = ["#ffc94a", "#ff6f59", "#2fd0a0", "#fff4dd", "#7cc7de"];
  for (let i = 0; i < (quiet ? 0 : 70); i++) {
    const piece = document.createElement("i");
    piece.className = "paper";
    piece.style.left = Math.random() * 100 + "vw";
    piece.style.background = colours[i % colours.length];
    body.append(piece);
    const fall = [
      { transform: "rotate(0)" },
      { transform: `translate(${Math.random() * 160 - 80}px, 110vh) rotate(${Math.random() * 1400}deg)` },
    ];
    piece.animate(fall, { duration: 2200 + Math.random() * 2200, delay: Math.random() * 700, easing: "cubic-bezier(.3,.1,.7,1)" }).onfinish = () => piece.remove();
  }
}

// ---- the connection, and the button that ends a node ----

let last = ""; // the node before

function connected({ node }) {
  body.classList.remove("away");
  $("where").textContent = `You play on ${node}`;
  $("kill").disabled = false;
  if (last && last !== node) toast(`${last} is gone. You are on ${node} now, and nothing was lost.`);
  last = node;
}

function reconnecting() {
  body.classList.add("away");
  $("where").textContent = "Looking for another node …";
  $("kill").disabled = true;
}

function lost(error) {
  delete sessionStorage.name;
  game.close();
  stopSun();
  show("join", "dawn");
  body.classList.remove("away");
  $("refused").textContent = error.code === "replaced" ? "You play in another window now." : `The server ended the game: ${error.message}`;
}

$("kill").onclick = async () => {
  $("kill").disabled = true;
  const answer = await fetch("kill?node=" + encodeURIComponent(game.node), { method: "POST" });
  if (!answer.ok) toast(await answer.text());
};

let lowering;
function toast(text) {
  $("toast").textContent = text;
  $("toast").classList.add("up");
  clearTimeout(lowering);
  lowering = setTimeout(() => $("toast").classList.remove("up"), 5000);
}

if (sessionStorage.name) enter(sessionStorage.name, "last");
