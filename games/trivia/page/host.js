// The host's desk. The room has the whole state, so the same link continues the show on any device.
import {
  $, dotted, drawBoard, drawChoices, drawTitle, element, follow, isNew, letters, login, name, pageOf, prizeOf, rightOf, show, stepOf, t, topic, write,
} from "./common.js";

const game = await login(localStorage, "host", { mayBeGuest: false });
let status;
let marked = new Set(); // the choices that the host wants to be right

$("screen").href = pageOf("screen.html");
$("players").href = pageOf("");
follow(game, "status", draw);

// ---- drawing ----

function draw(now) {
  status = now;
  const { stage, next, best } = status;
  drawTitle(stage);
  $("bar").hidden = stage.phase !== "question";
  $("choices").hidden = !stage.question;
  if (stage.question) drawQuestion(stage);
  else drawSummary(stage);
  drawControls(stage);
  drawIslands(status.islands || []);
  $("coming").hidden = !next;
  if (next) {
    const right = next.poll ? [] : next.answers || [next.answer];
    write("upcoming", next.text);
    write("solution", next.choices.map((text, i) => `${right.includes(i) ? "✓" : letters[i]} ${text}`).join("\n"));
  }
  $("standing").hidden = !best.length;
  if (drawBoard("best", best, { hasPoints: stage.kind === "points" })) best.forEach(addBan);
  $("best").classList.toggle("final", ["paying", "over"].includes(stage.phase));
  show("desk", "dawn");
}

function drawQuestion(stage) {
  const { question, result } = stage;
  const right = result ? rightOf(result) : status.right;
  if (isNew("marked", stage.opened_at, question.q, right)) marked = new Set(right);
  drawChoices(stage).forEach((button, i) => {
    button.classList.toggle("right", marked.has(i));
    button.firstChild.textContent = marked.has(i) ? "✓" : letters[i];
    button.ariaPressed = marked.has(i);
    button.disabled = !result;
    button.onclick = () => {
      if (!marked.delete(i)) marked.add(i);
      draw(status);
    };
  });
  write("step", dotted(stepOf(question), stage.paused && t("paused")));
  const answered = t("answeredOf", { n: stage.answered, of: stage.players });
  const seconds = Math.ceil(Math.max(0, stage.closes_at + stage.delay_ms - game.serverTime()) / 1000);
  if (!result) write("progress", dotted(answered, stage.phase === "question" ? t("secondsLeft", { n: seconds }) : t("counting")));
  else {
    write("progress", `${answered}.`, stage.kind !== "points" && t("stillIn", { n: result.alive }),
      result.uncounted && t("uncounted", { n: result.uncounted }), t("howToCorrect"));
  }
  Object.assign($("bar"), { max: Math.max(stage.players, 1), value: stage.answered });
}

function drawSummary({ phase, of, players, prize }) {
  const { winners } = status;
  const heading = { lobby: of ? "lobby" : "noShow", judging: "finding" }[phase] || phase;
  write("step", of && t("questions", { n: of }));
  write("question", t(winners.aborted ? "aborted" : heading));
  const isTooSmall = phase === "approval" && !winners.share;
  write("progress", dotted(t("crowd", { n: players }), prizeOf(winners), winners.uncounted && t("uncounted", { n: winners.uncounted }),
    isTooSmall && t("zeroShare")));
  if (isNew("amount", prize)) $("amount").value = prize;
}

function drawControls({ phase, q, of, result, paused }) {
  const isPlaying = ["question", "counting", "result"].includes(phase);
  const offered = {
    start: phase === "lobby" && of > 0,
    close: phase === "question",
    next: phase === "result",
    approve: phase === "approval",
    raise: phase === "approval",
    export: status.export && ["approval", "over"].includes(phase),
    correct: result && String([...marked].sort()) !== String(rightOf(result)),
    pause: isPlaying && !paused,
    resume: isPlaying && paused,
    skip: phase === "question" || (phase === "result" && q < of),
    void: result?.answer >= 0,
    banByName: phase === "approval",
    abort: isPlaying || phase === "approval",
  };
  for (const [id, isOffered] of Object.entries(offered)) $(id).hidden = !isOffered;
  const mayBeIn = result?.alive || (result?.uncounted && !result.islands) || status.stage.kind === "points";
  write("next", t(q < of && mayBeIn ? "next" : "finish"));
  write("skip", t(phase === "question" ? "skipThis" : "skipNext"));
}

// The first one is the hub.
function drawIslands(islands) {
  $("archipelago").hidden = islands.length < 2;
  if (isNew("islands", islands.map(({ name }) => name))) $("islands").replaceChildren(...islands.map(islandLine));
  islands.forEach(({ players, delay_ms, connected, counted }, i) => {
    const [, facts, button] = $("islands").children[i].children;
    const link = connected ? t("islandDelay", { n: delay_ms }) : t("islandSilent");
    facts.textContent = dotted(t("crowd", { n: players }), link, t(counted ? "islandCounted" : "islandOut"));
    facts.className = connected && counted ? "" : "danger";
    button.hidden = i === 0 || !counted;
  });
}

function islandLine({ name }) {
  const button = element("button", t("giveUp"), "danger");
  button.onclick = () => confirm(t("confirmGiveUp", { name })) && order("give_up", { island: name });
  const line = element("li", "");
  line.append(element("span", name), element("small", ""), button);
  return line;
}

function addBan({ player, nick }, i) {
  const button = element("button", t("ban"), "danger");
  button.ariaLabel = `${t("ban")} ${nick}`;
  button.onclick = () => confirm(t("confirmBan", { nick })) && order("ban", { player });
  $("best").children[i].append(button);
}

// ---- what the host does ----

async function attempt(action) {
  write("note");
  try {
    await action();
  } catch (error) {
    write("note", t("refused", { reason: error.message }));
  }
}

const order = (event, payload) => attempt(() => game.call(topic, event, payload));

for (const event of ["start", "pause", "resume"]) $(event).onclick = () => order(event);
for (const event of ["close", "next"]) $(event).onclick = () => order(event, { q: status.stage.q });
$("skip").onclick = () => order("skip", { q: status.stage.q + (status.stage.result ? 1 : 0) });
$("banByName").onclick = () => {
  const player = prompt(t("banByName"))?.trim();
  if (player) order("ban", { player });
};
$("correct").onclick = () => order("correct", { q: status.stage.result.q, answers: [...marked] });
$("void").onclick = () => order("correct", { q: status.stage.result.q, answers: [] });
$("approve").onclick = () => order("approve", { prize: $("amount").valueAsNumber || 0 });
$("abort").onclick = () => confirm(t("confirmAbort")) && order("abort");

$("export").onclick = () =>
  attempt(async () => {
    const parts = ["\ufeff"]; // tells Excel that the file is UTF-8
    for (let page = { next: {} }; page.next; parts.push(page.csv)) page = await game.call(topic, "export", page.next);
    const href = URL.createObjectURL(new Blob(parts, { type: "text/csv" }));
    Object.assign(document.createElement("a"), { href, download: `${name}.csv` }).click();
  });
