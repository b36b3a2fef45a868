// The big screen of a hall or a stream. It knows nothing that the players do not know.
// With ?lead it also has the host's main buttons, for a laptop whose display is mirrored.
import {
  $, body, clock, confetti, describeAddress, dotted, drawBoard, drawBrand, drawChoices, drawNames, explainWaiting, fit, follow, isNew,
  isInterrupted, keepAwake, login, openStore, pageOf, params, pauseOf, playersOf, prizeOf, qrCodeOf, show, stepOf, t, whenOffline, write,
} from "./common.js";
import { preloadPicture } from "./preload.js";
import { askToBan, callShow, drawLock, drawSteps, loginAsHost } from "./lead.js";

const MAX_PODIUM_STEPS = 4;

const isLeading = params.has("lead");
const game = await (isLeading ? loginAsHost() : login(openStore("sessionStorage"), "screen"));
const code = params.get("code") || "";

$("code").onerror = () => ($("code").hidden = true); // the address is too long for a code
$("code").src = qrCodeOf(code);

follow(game, "stage", (stage) => {
  if (!isNew("stage", { ...stage, at: 0, question: stage.question?.q, result: { ...stage.result, at: 0 } })) return;
  drawBrand(stage);
  write("address", describeAddress(stage.pin, code));
  write("crowd", dotted(stage.phase === "question" && t("answered", { n: stage.answered }), stage.q && t("crowd", { n: playersOf(stage) })));
  drawClock(stage);
  whenOffline(() => drawClock(stage));
  keepAwake(stage.phase !== "over");
  drawInvitation(stage);
  if (isLeading) drawRemote(stage);
  if (stage.question) drawQuestion(stage);
  else if (stage.phase === "lobby") drawLobby(stage);
  else drawEnd(stage);
  preloadPicture(stage.preload);
  fit();
}, { payload: { code }, refusal: "screenNeedsCode" });

// Latecomers find the lobby's code in a corner.
function drawInvitation({ question, locked }) {
  $("invitation").hidden = !question || Boolean(locked);
  write("smallAddress", $("address").textContent);
  $("smallCode").hidden = $("code").hidden;
  if ($("smallCode").src !== $("code").src) $("smallCode").src = $("code").src;
}

function order(event, payload) {
  write("refusal");
  callShow(game, event, payload).catch((error) => write("refusal", t("refused", { reason: error.message })));
}

function drawRemote(stage) {
  $("remote").hidden = false;
  $("desk").onclick = () => location.assign(`${pageOf("host.html")}#${game.token || ""}`); // a link would show the token to the hall
  write("desk", t(stage.phase === "approval" ? "approval" : "openDesk"));
  $("desk").classList.toggle("go", stage.phase === "approval");
  drawSteps(stage, order);
  drawLock(stage, order);
}

// A presenter's clicker sends one of these keys.
addEventListener("keydown", (event) => {
  const isForButton = event.key === " " && event.target.matches("button:not([hidden])");
  if (!isLeading || event.repeat || isForButton || ![" ", "ArrowRight", "PageDown"].includes(event.key)) return;
  event.preventDefault();
  document.querySelector(":is(#start, #next):not([hidden])")?.click();
});

// After an outage the show's clock has more seconds left than most phones, so the screen shows none.
function drawClock(stage) {
  const closesAt = !isInterrupted(stage) && stage.closes_at;
  explainWaiting(stage);
  if (!isNew("clock", closesAt)) return;
  write("clock");
  clock(closesAt ? stage.question.closes_in_ms : null);
}

function drawLobby({ of, players, locked, names = [] }) {
  write("hello", t(!of ? "noShow" : locked ? "doorsClosed" : "scan"));
  write("count", t("crowd", { n: players }));
  drawNames("arrivals", names, (line, entry) => isLeading && (line.onclick = () => askToBan(entry, order)));
  show("wait", "dawn");
}

function drawQuestion(stage) {
  const { question, result, best = [] } = stage;
  const hasPoints = stage.kind === "points";
  for (const button of drawChoices(stage)) button.disabled = true;
  write("step", dotted(stepOf(question), pauseOf(stage)));
  write("explanation", result?.explanation);
  write("note", result?.answer < 0 && !question.poll && t("voided"), result && !hasPoints && t("stillIn", { n: result.alive }),
    result?.uncounted && t("uncounted", { n: result.uncounted }));
  drawBoard("leaders", hasPoints ? best.filter((entry) => entry.points).slice(0, 5) : [], { hasPoints });
  body.classList.toggle("ranked", $("leaders").children.length > 0);
  show("ask", result ? "morning" : "noon");
}

// Players who tie stand on the podium together, or not at all.
function countPodiumSteps(best) {
  const firstRankOff = Math.min(4, best[MAX_PODIUM_STEPS]?.rank ?? Infinity);
  return best.filter(({ rank }) => rank < firstRankOff).length;
}

function drawEnd({ opened_at, kind, winners, best = [] }) {
  const hasPoints = kind === "points";
  write("outcome", t(!winners ? "finding" : winners.aborted ? "aborted" : winners.count ? "congratulations" : "noWinner"));
  write("prize", winners && prizeOf(winners));
  const steps = hasPoints ? countPodiumSteps(best) : 0;
  drawBoard("podium", best.slice(0, steps), { hasPoints });
  drawBoard("names", best.slice(steps), { hasPoints });
  show("end", winners?.count ? "morning" : "night");
  if (winners?.count && isNew("confetti", opened_at)) confetti();
}
