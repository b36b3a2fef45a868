import { connect, fetchConfig } from "../gamed.js";

const $ = (id) => document.getElementById(id);
const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
const say = (text) => ($("note").textContent = text);
addEventListener("unhandledrejection", (e) => say(e.reason.message));

// The options follow the # of the address, so that a token reaches no server's log: #room=friday&host=TOKEN
const options = new URLSearchParams(location.hash.slice(1));
const topic = "quiz:" + (options.get("room") ?? "main");

// A server with --guests hands out tokens, and one without authentication takes any name.
async function newIdentity() {
  const reply = await fetch("../guest", { method: "POST" });
  return reply.ok ? { token: (await reply.json()).token } : { name: "player-" + Math.random().toString(36).slice(2, 8) };
}
if (options.get("host")) sessionStorage.quiz = JSON.stringify({ token: options.get("host") });
sessionStorage.quiz ??= JSON.stringify(await newIdentity()); // a reload keeps the points

const client = connect((await fetchConfig("../config.json")).nodes, JSON.parse(sessionStorage.quiz));
client.on("connected", () => say(`You are ${client.player}.`));
client.on("lost", (error) => {
  if (error.code === "bad_token" || error.code === "expired_token") delete sessionStorage.quiz;
  say(error.message);
});

async function answer(round, choice) {
  await client.call(topic, "answer", { round, choice });
  sessionStorage.answered = round;
  draw(room);
}

function draw({ state }) {
  const { phase, round } = state;
  const result = state.results?.find((r) => r.round === round);
  const label = (text, i) => (result ? `${text}: ${result.counts[i]}${i === result.correct ? " (correct)" : ""}` : text);
  const button = (text, i) => element("button", { textContent: label(text, i), onclick: () => answer(round, i) });

  $("start").hidden = !options.has("host") || (phase !== "" && phase !== "over");
  $("start").textContent = phase ? "Play again" : "Start";
  $("question").textContent = state.text || "Waiting for the host";
  $("choices").hidden = !phase;
  $("choices").disabled = phase !== "asking" || sessionStorage.answered === round;
  $("choices").replaceChildren(...(state.choices ?? []).map(button));
  $("progress").hidden = phase !== "asking";
  $("score").hidden = !state.best?.length;
  $("best").replaceChildren(...(state.best ?? []).map(({ player, score }) => element("li", { textContent: `${player}: ${score}` })));
}

const drawScore = ({ points, rank }) => ($("score").textContent = `You have ${points} points, and rank ${rank}.`);
client.on("push", ({ event, payload }) => event === "score" && drawScore(payload));
$("start").onclick = () => client.call(topic, "start");

const room = await client.join(topic, {
  state: () => client.call(topic, "score").then(drawScore),
  sync: draw,
  progress: ({ answers, seconds }) => ($("progress").textContent = `${seconds} s left. Answers: ${answers}`),
  lost: () => say("The quiz has closed. Reload the page to join the next one."),
});
