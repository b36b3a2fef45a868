// The players' page. It draws the stage that the room pushes, and what the player's own part pushes as "me".
// No push causes a call: a million pages would make it at the same moment.
import {
  $, body, clock, config, confetti, dotted, drawBoard, drawChoices, drawBrand, element, explainWaiting, fit, isNew, keepAwake, lagOf,
  letters, login, openStore, params, pauseOf, prizeOf, rightOf, setNotices, show, sleep, stepOf, stop, t, topic as room, write,
} from "./common.js";
import { preloadPicture } from "./preload.js";

const ANSWER_TIMEOUT_MS = 3600000; // the show waits during a fault, so the answer must not give up first
const MAX_EXCUSED = 2; // a player who was excused from more questions cannot win an elimination

const store = openStore("localStorage");
let stage = null; // the one that is shown
let me = null;
let isRenaming = false;
let pick = null; // {opened_at, q, choice, took_ms, note, isGuess, isAcknowledged}: what this player has pressed
let timing = null; // {opened_at, q, closes_at, appeared, deadline, latest}: the question on this device, in times of performance.now()
let pushed = null; // the last push "question", with the time at which it was received
let delay = Number(params.get("delay") ?? store.get("delay") ?? Infinity); // seconds by which this player's video is late
let shown = Promise.resolve(); // when all stages so far have been shown
let ownShown = Promise.resolve(); // the same for the pushes "me"

const game = await login(store, "player");
const topic = await ownBranch();
const code = params.get("code") || "";
enter();

function enter() {
  const lost = (error) => error.code === "ended" && enter(); // the servers gave no reason, so a power cut may have undone the join
  const handlers = { state: joined, question: asked, me: holdOwnStatus, stage: (next) => hold(next, next.at), lost };
  game.join(topic, handlers, { code }).catch(async (error) => {
    if (game.state === "lost") return;
    const entry = error.code === "forbidden" && (await askForEntry());
    if (entry) drawGate(entry);
    else stop(t("refused", { reason: error.message }));
  });
}

// Without the code, even the stage is forbidden.
const askForEntry = () => game.call(topic, "stage").then(({ entry }) => entry, (error) => error.code === "forbidden" && "code");

function drawGate(entry) {
  if (me && isNew("left")) {
    const leaving = game.call(topic, "leave").catch(() => {}); // the room reads a code only from a player who is no member
    if (code && entry === "code") return leaving.then(() => location.reload());
  }
  if (entry === "locked") return stop(t("locked"), t("tryAgain"));
  if (entry !== "code") return stop(t("needsAccount"));
  write("wrongCode", code && t("wrongCode"));
  show("gate", "dawn");
}

$("unlock").onsubmit = async (event) => {
  event.preventDefault();
  params.set("code", $("entryCode").value.trim());
  history.replaceState(history.state, "", `?${params}`); // a new entry would not have what openStore keeps there
  location.reload();
};

// A show such as friday..8 has branches, and each player belongs to one.
async function ownBranch() {
  if (!/^[^:]+:.{1,57}\.\.([1-9]|[1-5]\d|6[0-4])$/.test(room)) return room; // as protocol.SplitBranch
  return (await game.call(room, "branch").catch(() => ({ topic: room }))).topic; // the join then shows what is wrong
}

// ---- news ----

// After the join, and after the page has missed pushes.
function joined({ stage: now, question, answer, me: own }) {
  if (question && answer === undefined && pick?.opened_at === now?.opened_at && pick?.q === question.q) resendAnswer();
  if (now?.delay_ms && now.q && !stage) hold({ ...now, phase: "waiting", question: null, winners: null }, 0);
  shown = shown.then(() => (own ? (me = own) : refresh())); // before a show is opened, the reply has no "me"
  hold(now || null, (now?.result || now?.winners || now?.question)?.at || 0);
}

// A question comes again after a reconnect or a stoppage, with the time that is left.
function asked(question) {
  pushed = { ...question, received: performance.now() };
  if (stage?.phase !== "question" || stage.question.q !== question.q) return;
  extendDeadline(question.closes_in_ms, pushed.received);
  draw();
}

const delayOf = (stage) => Math.round(Math.min(Math.max(delay * 1000, 0) || 0, stage?.delay_ms || 0));

// Shows a stage when this player's video has reached its time.
function hold(next, at) {
  const received = performance.now();
  // A stage that is replayed after a reconnect is as it was. The question before it has the time that is left now.
  const isPushNewer = next?.question && pushed?.at === next.question.at && received - pushed.received < 1000;
  const closesIn = isPushNewer ? pushed.closes_in_ms : next?.question?.closes_in_ms;
  shown = shown.then(async () => {
    if (next?.question && next.question.at === stage?.question?.at) next.lag_ms = stage.lag_ms; // it keeps its time
    if (delayOf(next)) await sleep(Math.min(at + lagOf(next) + delayOf(next) - game.serverTime(), delayOf(next)));
    stage = next;
    if (stage?.closes_at) updateTiming(closesIn, received);
    draw();
  }).catch(console.error);
}

// The points would give the result away, so they wait for the video too. They must not hold up a stage that is due earlier.
function holdOwnStatus(own) {
  const earlierStages = shown;
  ownShown = ownShown.then(async () => {
    await earlierStages;
    if (delayOf(stage)) await sleep(Math.min((own.at || 0) + lagOf(stage) + delayOf(stage) - game.serverTime(), delayOf(stage)));
    me = { ...own, nick: own.nick || (own.at && me?.nick) || "" }; // a latecomer may have chosen a name meanwhile
    draw();
  }).catch(console.error);
}

async function refresh() {
  me = await game.call(topic, "me").catch(() => me);
}

// ---- the player's time, which runs on this device ----

// Is called when a stage with an open question is shown.
function updateTiming(closesIn, received) {
  const { opened_at, closes_at, question } = stage;
  const now = performance.now();
  const byServer = now + closes_at + lagOf(stage) + delayOf(stage) - game.serverTime();
  if (timing?.opened_at !== opened_at || timing.q !== question.q) {
    // The server does not count a press that took longer than the question's time, however long a stoppage keeps the question open.
    const latest = now + Math.max(closes_at - question.at - (stage.stoppage_ms || 0), closesIn);
    timing = { opened_at, q: question.q, closes_at, appeared: now, deadline: closesIn ? now + closesIn : byServer, latest };
  }
  const isClosedEarly = closes_at < timing.closes_at && !question.closes_in_ms;
  if (isClosedEarly) timing.deadline = timing.latest = Math.min(timing.deadline, byServer);
  timing.closes_at = closes_at;
  extendDeadline(closesIn, received);
}

function extendDeadline(closesIn, received) {
  if (closesIn) timing.deadline = Math.max(timing.deadline, Math.min(received + delayOf(stage) + closesIn, timing.latest));
}

// ---- drawing ----

const isIn = () => !["eliminated", "watching", "banned"].includes(me.role);
const isInLobby = () => !stage || stage.phase === "lobby";
const isPicked = () => pick?.opened_at === stage.opened_at && pick.q === stage.question.q;
const myChoice = () => (me.q === stage.question.q ? me.answer : isPicked() ? pick.choice : undefined);
const timeLeft = () => timing.deadline - performance.now();
const isAnswerTime = () => stage.phase === "question" && timeLeft() > 50;

function draw() {
  if (game.state === "lost" || !me) return;
  drawBrand(stage);
  const hasPoints = stage?.kind === "points";
  const score = dotted(hasPoints && t("points", { n: me.points }), me.lives > 0 && t("lives", { n: me.lives }));
  if (isNew("score", me.nick, score)) $("score").replaceChildren(element("bdi", me.nick), element("span", me.nick && dotted(me.tag, score)));
  if (isNew("clock", stage?.closes_at && Math.round(timing.deadline / 100))) clock(stage?.closes_at ? timeLeft() : null, draw);
  if (pick?.isGuess && isIn()) pick = null; // the host has let the player back in
  drawNotice();
  keepAwake(Boolean(me.nick && stage) && stage.phase !== "over");
  isRenaming &&= isInLobby();
  if (me.locked_out && stage) drawGate(me.after_lock ? "locked" : stage.entry);
  else if (!me.nick || isRenaming) drawJoin();
  else if (stage?.question) drawQuestion();
  else if (stage?.winners && !["playing", "finalist"].includes(me.role)) drawEnd(hasPoints);
  else drawWait();
  preloadPicture(stage?.preload);
  fit();
  if (isNew("focus", body.dataset.view, stage?.question?.q)) document.querySelector("section.on [tabindex]")?.focus({ preventScroll: true });
}

// A fault stops the show's clock, but not the player's.
function drawNotice() {
  if (stage?.phase !== "question") return explainWaiting(stage);
  const hasFault = stage.stopped || stage.paused_by_stoppage;
  const canAnswer = isIn() && isAnswerTime() && myChoice() === undefined;
  if (canAnswer) setNotices((hasFault || stage.paused) && t("answerNow"), `${t("answerNow")} ${t("sentLater")}`);
  else setNotices(hasFault && `${t("fault")} ${t("resultLater")}`, t("offline"));
}

function drawJoin() {
  write("rules", stage && t(stage.kind !== "points" ? "rulesOfElimination" : stage.flat ? "rulesOfFlatPoints" : "rulesOfPoints"));
  show("join", "dawn");
}

function drawWait() {
  const text = stage ? { lobby: "soon", waiting: "waitForQuestion" }[stage.phase] : "noShow";
  write("hello", me.role === "banned" ? t("banned") : text ? t("hello", me) : t("finding"));
  write("soon", me.role !== "banned" && text && t(text));
  write("tag", me.role !== "banned" && text && me.tag && t("yourTag", me));
  write("lastClaim", text && me.claim && t("lastClaim", me));
  $("changeName").hidden = !isInLobby() || me.role === "banned";
  $("late").hidden = !stage?.delay_ms;
  Object.assign($("delay"), { max: Math.ceil((stage?.delay_ms || 0) / 1000), value: delayOf(stage) / 1000 });
  write("lateness", t("lateness", { n: delayOf(stage) / 1000 }));
  show("wait", "dawn");
}

function drawQuestion() {
  const { question, result } = stage;
  const choice = myChoice();
  const isOpen = isAnswerTime();
  drawChoices(stage).forEach((button, i) => {
    button.classList.toggle("mine", i === choice);
    button.ariaPressed = i === choice;
    button.ariaDisabled = !isOpen || choice !== undefined; // a disabled button would lose the focus
    button.onclick = () => button.ariaDisabled === "false" && choose(i);
  });
  body.classList.toggle("chosen", choice !== undefined || !isOpen);
  body.classList.toggle("counts", Boolean(result) && result.answer >= 0);
  write("step", dotted(stepOf(question), !isIn() && !result && t("watching"), pauseOf(stage)));
  write("explanation", result?.explanation);
  if (result) return drawResult(choice);
  write("verdict");
  write("detail", isPicked() ? pick.note : choice !== undefined ? t("sent") : !isOpen && t(stage.phase === "reading" ? "getReady" : "timeIsUp"));
  $("note").className = "";
  show("ask", "noon");
}

function drawResult(choice) {
  const { question, result, kind } = stage;
  const right = rightOf(result);
  const isRight = right.includes(choice) && !me.uncounted;
  const solution = t("wrong", { answer: right.map((i) => letters[i]).join(", ") });
  const isJudged = right.length > 0 && me.role !== "banned" && !me.uncounted;
  write("verdict", isJudged && t(isRight ? "right" : choice === undefined ? "noAnswer" : "notRight"));
  if (me.role === "banned" || me.uncounted) write("detail", t(!me.uncounted ? "banned" : isIn() ? "notCounted" : "cutOff"), excuseNote());
  else if (!right.length) write("detail", !question.poll && t("voided"));
  else if (kind === "points") {
    const rank = me.rank && !stage.hide_leaderboard && t("rank", { rank: me.rank, of: me.ranked });
    write("detail", !isRight && solution, me.q === question.q && me.gained && t("gained", { n: me.gained }), rank);
  } else write("detail", !isRight && solution, me.role === "eliminated" && t("out"), t("stillIn", { n: result.alive }));
  $("note").className = isRight ? "good" : right.length && !me.uncounted ? "bad" : "";
  show("ask", isRight || !right.length ? "morning" : "night");
}

function excuseNote() {
  return stage.kind !== "points" && me.excused > MAX_EXCUSED && t("excusedTooOften", { n: me.excused });
}

function drawEnd(hasPoints) {
  const { winners, best = [] } = stage;
  const hasWon = me.role === "winner";
  const other = winners.aborted ? t("aborted") : me.uncounted && winners.islands ? t("cutOff") : me.rank ? t("rank", { rank: me.rank, of: me.ranked }) : t(winners.count ? "lost" : "noWinner");
  write("prize", prizeOf(winners));
  const victory = me.prize && !me.prize_rejected ? t("wonCoins", { n: me.prize }) : t("won");
  write("rejected", me.prize_rejected && t("prizeRejected"));
  write("outcome", !hasWon ? (!winners.aborted && excuseNote()) || other : victory);
  $("voucher").hidden = !hasWon || !me.claim;
  write("claim", me.claim);
  drawBoard("best", best.slice(0, 5), { hasPoints, me: game.player });
  show("end", winners.count ? "morning" : "night");
  if (hasWon && isNew("confetti", stage.opened_at)) confetti();
}

// ---- what the player does ----

$("hint").hidden = $("kill").hidden = !config.demo;

$("enter").onsubmit = async (event) => {
  event.preventDefault();
  try {
    const { nick } = await game.call(topic, "nick", { nick: $("name").value });
    me.nick = nick;
    isRenaming = false;
    write("refused");
    draw();
  } catch (error) {
    write("refused", t({ invalid: "badName", forbidden: "blockedName" }[error.code] || "refused", { reason: error.message }));
  }
};

$("changeName").onclick = () => {
  isRenaming = true;
  draw();
  $("name").value = me.nick;
  $("name").focus();
  $("name").select();
};

function choose(choice) {
  const took_ms = Math.round(performance.now() - timing.appeared);
  const note = t(me.role === "banned" ? "banned" : "guess");
  pick = { opened_at: stage.opened_at, q: stage.question.q, choice, took_ms, isGuess: !isIn(), note };
  if (isIn()) sendAnswer(pick);
  else draw();
}

// A power cut of the servers can undo an answer that they have acknowledged.
function resendAnswer() {
  if (pick.isAcknowledged) sendAnswer(pick);
}

async function sendAnswer(mine) {
  Object.assign(mine, { isAcknowledged: false, note: t("sending") });
  draw();
  try {
    const answer = { q: mine.q, choice: mine.choice, took_ms: mine.took_ms, delay_ms: delayOf(stage) }; // older servers go by delay_ms
    mine.choice = (await game.call(topic, "answer", answer, ANSWER_TIMEOUT_MS)).choice;
    Object.assign(mine, { isAcknowledged: true, note: t("sent") });
  } catch (error) {
    if (error.code === "session_lost") return sendAnswer(mine); // only the first answer counts, so a second one is harmless
    mine.choice = undefined; // the result must not praise an answer that did not count
    mine.note = error.code === "too_late" ? t("tooLate") : t("refused", { reason: error.message });
  }
  draw();
}

addEventListener("keydown", ({ key, ctrlKey, metaKey, altKey }) => {
  if (body.dataset.view !== "ask" || key.length > 1 || ctrlKey || metaKey || altKey) return;
  $("choices").children[Math.max(letters.indexOf(key.toUpperCase()), "12345678".indexOf(key))]?.click();
});

$("delay").oninput = () => {
  delay = $("delay").valueAsNumber;
  store.set("delay", delay);
  draw();
};

// A page that embeds this one beside its video can say how late the video is.
addEventListener("message", ({ source, data }) => {
  if (source === parent && typeof data?.delay === "number") delay = data.delay;
});

// ---- the demo's button that ends a node ----

if (config.demo) {
  let old = "";
  let message = "";
  let hiding;
  // A message waits while the page has a notice, such as that of the fault. The two would contradict and cover each other.
  const toast = (text) => {
    const hasNotice = Boolean($("waiting").textContent);
    message = text;
    clearTimeout(hiding);
    if (text) write("toast", !hasNotice && text);
    $("toast").classList.toggle("up", Boolean(text) && !hasNotice);
    if (text && !hasNotice) hiding = setTimeout(toast, 5000, "");
  };
  new MutationObserver(() => toast(message)).observe($("waiting"), { childList: true });
  const arrived = ({ node }) => {
    write("where", t("node", { node }));
    $("kill").disabled = false;
    if (old && old !== node) toast(t("moved", { old, node }));
    old = node;
  };
  game.on("connected", arrived);
  game.on("silent", (isSilent) => isSilent || arrived(game));
  arrived(game);
  $("kill").onclick = async () => {
    $("kill").disabled = true;
    const answer = await fetch(`../kill?node=${encodeURIComponent(game.node)}`, { method: "POST" });
    if (!answer.ok) toast(await answer.text());
  };
}
