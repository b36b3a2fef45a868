// The host's desk. The room has the whole state, so the same link continues the show on any device.
import {
  $, body, describeAddress, dotted, drawBrand, drawChoices, drawNames, element, explainWaiting, follow, isNew, keepAwake, letters,
  isInterrupted, openStore, pageOf, params, pauseOf, playersOf, prizeOf, qrCodeOf, rightOf, show, stepOf, t, whenOffline, write,
} from "./common.js";
import { drawEditor } from "./editor.js";
import { callShow, drawLock, drawSteps, hasNextQuestion, loginAsHost } from "./lead.js";
import { downloadResults } from "./results.js";
import { openRoster } from "./roster.js";
import { uploadPicture } from "./upload.js";

const DEFAULT_COLOR = "#5b3fa8";
const MAX_LOGO_SIDE = 480; // pixels

const game = await loginAsHost();
const store = openStore("localStorage");
const drawRoster = openRoster(game, order);
const buttons = [...$("controls").children];
let lastFocused = null;
let status;
let marked = new Set(); // the choices that the host wants to be right

// A laptop's display may be mirrored to the hall, so it shows solutions only when asked.
$("reveal").checked = store.get("reveal") ? store.get("reveal") === "yes" : innerWidth < 900;
follow(game, "status", draw);
whenOffline(() => status?.stage.question && drawQuestion(status.stage));

// ---- drawing ----

function draw(now) {
  status = now;
  const { stage, next, best } = status;
  drawBrand(stage);
  $("screen").href = pageOf("screen.html", status.code);
  $("players").href = pageOf("", status.code);
  drawSharedAddresses(status.shared_addresses || [], best);
  drawInvitation(status);
  $("advice").hidden = !stage.result;
  $("bar").hidden = stage.phase !== "question";
  $("choices").hidden = !stage.question;
  if (stage.question) drawQuestion(stage);
  else drawSummary(stage);
  drawControls(stage);
  drawIslands(status.islands || [], stage.paused_by_stoppage && stage.phase === "counting");
  drawStoppages(status);
  explainWaiting(stage, t("decide", { n: secondsOf(stage.stoppage_ms || 0) }));
  keepAwake(stage.phase !== "over");
  $("coming").hidden = !next || !$("reveal").checked;
  if (next) {
    const right = next.poll ? [] : next.answers || [next.answer];
    write("upcoming", next.text);
    write("solution", next.choices.map((text, i) => `${right.includes(i) ? "✓" : letters[i]} ${text}`).join("  ·  "));
  }
  drawRoster(status);
  drawClaims(status);
  drawEditor(game, status);
  show("desk", "dawn");
}

function drawInvitation({ stage, code }) {
  $("invite").hidden = stage.phase !== "lobby" || !stage.of;
  write("joinAddress", describeAddress(stage.pin, code));
  if (!$("invite").hidden && isNew("joinCode", code)) $("joinCode").src = qrCodeOf(code);
}

function drawClaims({ claims = [] }) {
  $("vouchers").hidden = !claims.length;
  drawNames("claims", claims, (line, { claim }) => line.append(element("code", claim)));
  $("claims").classList.toggle("covered", !$("reveal").checked);
}

function drawQuestion(stage) {
  const { question, result } = stage;
  const right = result ? rightOf(result) : $("reveal").checked && stage.phase !== "reading" ? status.right : [];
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
  write("step", dotted(stepOf(question), pauseOf(stage)));
  const answered = t("answeredOf", { n: stage.answered, of: playersOf(stage) });
  const closesIn = question.closes_in_ms || Math.min(0, stage.closes_at - game.serverTime()); // below 0 during the video delay
  const seconds = Math.ceil(Math.max(0, closesIn + stage.delay_ms) / 1000);
  const timeLeft = !isInterrupted(stage) && t("secondsLeft", { n: seconds }); // a host would read wrong seconds out to the hall
  if (stage.phase === "reading") write("progress", t("getReady"));
  else if (!result) write("progress", dotted(answered, stage.phase === "question" ? timeLeft : t("counting")));
  else {
    write("progress", `${answered}.`, stage.kind !== "points" && t("stillIn", { n: result.alive }),
      result.uncounted && t("uncounted", { n: result.uncounted }));
  }
  Object.assign($("bar"), { max: Math.max(stage.players, 1), value: stage.answered });
}

function drawSummary({ phase, of, players, prize }) {
  const { winners } = status;
  const crowd = t("crowd", { n: players });
  const heading = { lobby: of ? "lobby" : "noShow", judging: "finding" }[phase] || phase;
  write("step", dotted(of && t("questions", { n: of }), winners.count && crowd));
  write("question", t(winners.aborted ? "aborted" : heading));
  const isTooSmall = phase === "approval" && winners.count && !winners.share;
  write("progress", dotted(prizeOf(winners) || crowd, winners.uncounted && t("uncounted", { n: winners.uncounted }),
    winners.unpaid && t("unpaid", { n: winners.unpaid }), isTooSmall && t("zeroShare")));
  if (isNew("amount", prize)) $("amount").value = prize;
}

function drawControls(stage) {
  const { phase, of, result, paused } = stage;
  const isPlaying = ["reading", "question", "counting", "result"].includes(phase);
  const offered = {
    present: of > 0,
    finish: isPlaying && hasNextQuestion(stage),
    approve: phase === "approval",
    raise: phase === "approval",
    export: status.export && phase !== "lobby",
    correct: result && String([...marked].sort()) !== String(rightOf(result)),
    pause: isPlaying && !paused,
    resume: isPlaying && paused,
    skip: ["reading", "question"].includes(phase) || (phase === "result" && hasNextQuestion(stage)),
    void: result?.answer >= 0,
    brand: of > 0,
    suspense: stage.kind === "points" && phase !== "over",
    abort: isPlaying || phase === "approval",
  };
  for (const [id, isOffered] of Object.entries(offered)) $(id).hidden = !isOffered;
  write("skip", t(result ? "skipNext" : "skipThis"));
  drawSteps(stage, order);
  drawLock(stage, order);
  placeButtons(chooseMainButton(stage), chooseSuggestedButtons(stage));
  if (isNew("hideRanks", stage.hide_leaderboard)) $("hideRanks").checked = Boolean(stage.hide_leaderboard);
}

function chooseMainButton({ phase, of }) {
  if (!of || phase === "over") return "edit";
  return ["start", "next", "resume", "approve", "busy"].find((id) => !$(id).hidden);
}

function chooseSuggestedButtons({ phase, paused_by_stoppage, manual }) {
  if (paused_by_stoppage) return ["correct", "resume", "skip", "void", "abort"];
  if (phase === "result") return ["correct", "resume", !manual && "pause"];
  return { lobby: ["edit", "brand", "present"], reading: ["pause"], question: ["close"], over: ["export"] }[phase] || [];
}

// The main button is always in the same place, the suggested ones are below what they act on, and all others are in the menu.
function placeButtons(main, suggested) {
  $("busy").hidden = main !== "busy";
  if (!isNew("buttons", main, suggested)) return;
  const wasOnMain = $("steps").contains(lastFocused);
  const focused = document.activeElement;
  for (const button of buttons) {
    button.classList.toggle("go", button.id === main);
    $(button.id === main ? "steps" : suggested.includes(button.id) ? "suggested" : "controls").append(button);
  }
  if (wasOnMain) lastFocused = $(main); // a disabled button takes no focus, so it is passed on to the next one
  (wasOnMain ? $(main) : focused).focus({ preventScroll: true });
}

function secondsOf(ms) {
  return Math.ceil(ms / 100) / 10;
}

function drawStoppages({ stoppages_ms: stoppagesMS = [], returning, given_up }) {
  $("stoppage").hidden = !stoppagesMS.some(Boolean) && !returning && !given_up;
  write("displaced", returning && t("returning", { n: returning }), given_up && t("givenUp", { n: given_up }));
  if (!isNew("stoppages", stoppagesMS)) return;
  $("stoppages").replaceChildren(...stoppagesMS.flatMap((ms, i) => (ms ? element("li", t("stoppageOf", { q: i + 1, n: secondsOf(ms) })) : [])));
}

function drawSharedAddresses(groups, best) {
  $("suspects").hidden = !groups.length;
  if (!isNew("shared", groups)) return;
  const nickOf = (name) => best.find(({ player }) => player === name)?.nick || name;
  const line = ({ winners, others }) => element("li", dotted(winners.map(nickOf).join(", "), others && t("otherFinalists", { n: others })));
  $("shared").replaceChildren(...groups.map(line));
}

// The first one is the hub. While a count is overdue, the host can give up the hub's branches that it waits for.
function drawIslands(islands, isOverdue) {
  $("archipelago").hidden = islands.length < (isOverdue ? 1 : 2);
  if (isNew("islands", islands.map(({ name }) => name))) $("islands").replaceChildren(...islands.map(islandLine));
  islands.forEach(({ players, delay_ms, connected, counted }, i) => {
    const [, facts, button] = $("islands").children[i].children;
    const link = connected ? t("islandDelay", { n: delay_ms }) : t("islandSilent");
    facts.textContent = dotted(t("crowd", { n: players }), link, t(counted ? "islandCounted" : "islandOut"));
    facts.className = connected && counted ? "" : "danger";
    button.hidden = (i === 0 && !isOverdue) || !counted;
  });
}

function islandLine({ name }) {
  const button = element("button", t("giveUp"), "danger");
  button.onclick = () => confirm(t("confirmGiveUp", { name })) && order("give_up", { island: name });
  const line = element("li", "");
  line.append(element("span", name), element("small", ""), button);
  return line;
}

// ---- what the host does ----

addEventListener("focusin", ({ target }) => (lastFocused = target));
body.addEventListener("click", ({ target }) => {
  if (!target.closest("#more") || target.matches("button")) closeMenu();
});
addEventListener("keydown", ({ key }) => key === "Escape" && closeMenu());

function closeMenu() {
  if ($("menu").contains(document.activeElement)) $("more").firstElementChild.focus();
  $("more").open = false;
}

async function attempt(action, noteID = "note") {
  write(noteID);
  try {
    await action();
  } catch (error) {
    write(noteID, error.code ? t("refused", { reason: error.message }) : error.message);
  }
}

function order(event, payload) {
  return attempt(() => callShow(game, event, payload));
}

for (const event of ["pause", "resume"]) $(event).onclick = () => order(event);
$("skip").onclick = () => {
  const q = status.stage.q + (status.stage.result ? 1 : 0);
  if (confirm(t("confirmSkip", { q }))) order("skip", { q });
};
$("finish").onclick = () => confirm(t("confirmFinish")) && order("finish");
$("reveal").onchange = () => store.set("reveal", $("reveal").checked ? "yes" : "no");
$("present").onclick = () => {
  const url = new URL($("screen").href);
  url.searchParams.set("lead", "");
  if (params.has("lang")) url.searchParams.set("lang", params.get("lang"));
  store.set("reveal", "no");
  url.hash = game.token || ""; // a browser without storage has it only in this page
  location.assign(url);
};
$("correct").onclick = () => {
  const answers = [...marked].sort();
  const question = answers.length ? t("confirmCorrect", { answer: answers.map((i) => letters[i]).join(", ") }) : t("confirmVoid");
  if (confirm(question)) order("correct", { q: status.stage.result.q, answers });
};
$("void").onclick = () => confirm(t("confirmVoid")) && order("correct", { q: status.stage.result.q, answers: [] });
$("approve").onclick = () => confirm(t("confirmApprove")) && order("approve", { prize: $("amount").valueAsNumber || 0 });
$("abort").onclick = () => confirm(t("confirmAbort")) && order("abort");

$("export").onclick = () => attempt(async () => {
  const { isIncomplete } = await downloadResults(game);
  write("note", isIncomplete && t("exportIncomplete"));
});

// ---- the show's style ----

async function changeStyle(change) {
  const { logo, color, hide_leaderboard } = status.stage;
  await callShow(game, "style", { logo: logo || "", color: color || "", hide_leaderboard: Boolean(hide_leaderboard), ...change });
  Object.assign(status.stage, change);
}

$("hideRanks").onchange = async () => {
  await attempt(() => changeStyle({ hide_leaderboard: $("hideRanks").checked }));
  $("hideRanks").checked = Boolean(status.stage.hide_leaderboard);
};
$("brand").onclick = () => {
  $("brandColor").value = status.stage.color || DEFAULT_COLOR;
  $("brandDialog").showModal();
};
$("brandColor").onchange = () => attempt(() => changeStyle({ color: $("brandColor").value }), "brandNote");
$("logoFile").onchange = () => attempt(async () => {
  const [file] = $("logoFile").files;
  $("logoFile").value = "";
  if (file) await changeStyle({ logo: (await uploadPicture(game, file, MAX_LOGO_SIDE)).address });
}, "brandNote");
$("resetBrand").onclick = () => {
  $("brandColor").value = DEFAULT_COLOR;
  attempt(() => changeStyle({ logo: "", color: "" }), "brandNote");
};
$("closeBrand").onclick = () => $("brandDialog").close();
