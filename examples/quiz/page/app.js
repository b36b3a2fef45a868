import { connect, fetchConfig } from "../gamed.js";

const $ = (id) => document.getElementById(id);
const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
const say = (text) => ($("note").textContent = text);
addEventListener("unhandledrejection", (e) => say(e.reason.message));
addEventListener("error", (e) => say(e.error?.message ?? e.message)); // such as a rejected join that is awaited at the top level

// The options follow the # of the address, so that a token reaches no server's log: #room=friday&host=TOKEN
const options = new URLSearchParams(location.hash.slice(1));
const topic = "quiz:" + (options.get("room") ?? "main");

// Each tab is a guest, and keeps its points after a reload.
if (options.get("host")) sessionStorage.quizToken = options.get("host");
const { nodes } = await fetchConfig("../config.json");
const client = connect(nodes, { guest: true, token: sessionStorage.quizToken });
client.on("connected", () => {
  sessionStorage.quizToken = client.token; // it may have been renewed
  say("");
});
client.on("reconnecting", () => say("Reconnecting…")).on("error", (error) => say(error.message));
client.on("lost", (error) => {
  if (error.code === "bad_token" || error.code === "expired_token") delete sessionStorage.quizToken;
  say(error.message);
});

async function answer(round, choice) {
  await client.call(topic, "answer", { round, choice });
  sessionStorage.answered = round;
  sessionStorage.choice = choice;
  draw(room);
}

function drawLeader({ player, label, score }) {
  const row = element("li", { textContent: label || player });
  row.append(element("b", { textContent: score }));
  return row;
}

function draw({ state }) {
  const { phase, round } = state;
  const result = state.results?.find((r) => r.round === round);
  const label = (text, i) => (result ? `${text}: ${result.counts[i]}${i === result.correct ? " (correct)" : ""}` : text);
  const button = (text, i) => element("button", {
    textContent: label(text, i),
    className: i === result?.correct ? "correct" : "",
    ariaPressed: sessionStorage.answered === round && Number(sessionStorage.choice) === i,
    onclick: () => answer(round, i),
  });

  $("start").hidden = !options.has("host") || (phase !== "" && phase !== "over");
  $("start").textContent = phase ? "Play again" : "Start";
  $("question").textContent = state.text || "Waiting for the host";
  $("choices").hidden = !phase;
  $("choices").disabled = phase !== "asking" || sessionStorage.answered === round;
  $("choices").replaceChildren(...(state.choices ?? []).map(button));
  $("progress").hidden = phase !== "asking";
  $("score").hidden = !state.best?.length;
  $("best").replaceChildren(...(state.best ?? []).map(drawLeader));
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

const pick = (...words) => words[Math.floor(Math.random() * words.length)];
function rename(text) {
  const nickname = text?.trim() || `${pick("Brave", "Clever", "Lucky", "Swift")} ${pick("Fox", "Otter", "Owl", "Panda", "Tiger")}`;
  $("nickname").value = sessionStorage.nickname = nickname;
  return room.call("rename", { nickname });
}
$("nickname").onchange = ({ target }) => rename(target.value);
await rename(sessionStorage.nickname);
