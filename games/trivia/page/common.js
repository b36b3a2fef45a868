// What the three pages share. Each draws the room's stage, which has all that the audience may know (games/trivia/README.md). So a page
// keeps nothing that a reload could lose.
import { connect, fetchConfig } from "../gamed.js";
import { findPictureSource } from "./preload.js";
import { languages } from "./texts.js";

export const $ = (id) => document.getElementById(id);
export const body = document.body;
export const params = new URLSearchParams(location.search);
export const config = await loadConfig();
export const name = params.get("show") || "show";
export const topic = `trivia:${name}`;
export const letters = "ABCDEFGH";
const isQuiet = matchMedia("(prefers-reduced-motion: reduce)").matches;

// ---- texts ----

const wanted = [params.get("lang") || "", ...navigator.languages].flatMap((tag) => [tag, tag.split("-")[0]]);
const language = wanted.find((tag) => Object.keys(languages).includes(tag)) || "en";
const texts = { ...languages.en, ...languages[language] };
const plurals = new Intl.PluralRules(language);

/** Adds the texts of one page. They have the form of texts.js. */
export function addTexts(more) {
  Object.assign(texts, more.en, more[language]);
}

export function t(key, values = {}) {
  const text = typeof texts[key] === "string" ? texts[key] : texts[key][plurals.select(values.n)] || texts[key].other;
  // The marks around a name keep a script that runs from right to left from reordering the sentence.
  const format = (value) => (typeof value === "number" ? value.toLocaleString(language) : /^[ -~]*$/.test(value) ? value : `\u2068${value}\u2069`);
  return text.replace(/\{(\w+)\}/g, (_, key) => format(values[key]));
}

document.documentElement.lang = language;
for (const e of document.querySelectorAll("[data-text]")) e.textContent = t(e.dataset.text);

// ---- what the browser remembers ----

/**
 * Opens "localStorage" or "sessionStorage". With strict settings a browser throws at each use of them, and a full one at each write.
 * The values then go to the tab's history entry, which outlasts a reload.
 */
export function openStore(kind) {
  const saveInHistory = (key, value) => history.replaceState({ ...history.state, [key]: value }, "");
  return {
    get(key) {
      try {
        return history.state?.[key] ?? window[kind].getItem(key);
      } catch {
        return null;
      }
    },
    set(key, value) {
      try {
        if (value === null) window[kind].removeItem(key);
        else window[kind].setItem(key, value);
        if (history.state?.[key]) saveInHistory(key, null);
      } catch {
        saveInHistory(key, value);
      }
    },
  };
}

// ---- the connection ----

// A crowded network loses requests. The page says "Loading" meanwhile.
async function loadConfig() {
  for (;;) {
    const loaded = await fetchConfig("../config.json").catch(console.error);
    if (loaded) return loaded;
    await pauseBeforeRetry();
  }
}

function pauseBeforeRetry() {
  return new Promise((resolve) => setTimeout(resolve, 500 + 1000 * Math.random()));
}

/** Returns the address of one of this show's pages, with the show's code if there is one. */
export function pageOf(file, code) {
  const url = new URL(`./${file}`, location.href);
  if (name !== "show") url.searchParams.set("show", name);
  if (code) url.searchParams.set("code", code);
  return url.href;
}

/** Returns what players type. With a PIN that is only the bare address. A show's code is in the long one. */
export function describeAddress(pin, code) {
  const address = pin && !code ? new URL("..", location.href).href : pageOf("", code);
  return dotted(address.replace(/^https?:\/\/|\/$/g, ""), pin && `PIN\u00a0${pin}`);
}

export const qrCodeOf = (code) => `../qr.png?text=${encodeURIComponent(pageOf("", code))}`;

/**
 * Connects with the token that the store has from earlier, with the one behind the # of the address, or as a new guest. The token leaves
 * the address bar, because the address may be projected.
 *
 * A link does not replace a stored token unasked: that token is the only key to its account, and anybody can send a link.
 */
export async function login(store, key, { mayBeGuest = true } = {}) {
  const linked = location.hash.length > 1 && { token: location.hash.slice(1) };
  if (linked) history.replaceState(history.state, "", location.pathname + location.search);
  const stored = JSON.parse(store.get(key));
  const isOffer = linked && stored && linked.token !== stored.token;
  const isForThisVisit = isOffer && parent !== window; // the site that embeds the page says who plays, and could hide a question
  const who = isForThisVisit ? linked : stored || linked || (mayBeGuest ? await newGuest() : { name: "host" });

  const save = (identity) => store.set(key, JSON.stringify(identity));
  const takeLink = () => {
    save(linked);
    location.reload();
  };
  if (!stored && (linked || mayBeGuest)) save(who);
  if (isOffer && !isForThisVisit) offerLink(mayBeGuest ? t("otherPlayersLink") : t("otherHostsLink"), takeLink);

  const game = connect(config.nodes, { ...who, session: "last" });
  const isStored = (token) => Boolean(store.get(key)) && JSON.parse(store.get(key)).token === token; // another tab may have changed it
  let token = who.token;
  game.on("connected", () => {
    if (token && game.token !== token && isStored(token)) save({ token: game.token }); // the library has renewed it
    token &&= game.token;
    signal(true);
  });
  game.on("reconnecting", () => signal(false));
  game.on("silent", (isSilent) => signal(!isSilent));
  game.on("error", (error) => (error.code === "token" ? console.error(error) : explainLoading(t("noSocket"))));
  game.on("lost", (error) => {
    const isExpired = error.code.endsWith("_token");
    if (isExpired && isStored(token)) {
      store.set(key, null);
      if (isOffer && !isForThisVisit) return takeLink(); // there is nothing left to replace
    }
    if (error.code === "expired_token" && !mayBeGuest) return stop(t("linkExpired"));
    stop(isExpired && !mayBeGuest ? t("notHost") : error.code === "replaced" ? t("replaced") : t("refused", { reason: error.message }));
  });
  return game;
}

function offerLink(question, takeLink) {
  const offer = Object.assign(element("div", ""), { id: "offer", role: "alertdialog", ariaLabel: question });
  const keep = Object.assign(element("button", t("keepIdentity"), "go"), { id: "keep", onclick: () => offer.remove() });
  const take = Object.assign(element("button", t("takeLink"), "danger"), { id: "take", onclick: takeLink });
  offer.append(element("p", question), keep, take);
  body.append(offer);
}

async function newGuest() {
  for (let i = 0; ; i++) {
    const node = config.nodes[i % config.nodes.length].replace(/^ws/, "http").replace(/\/$/, "");
    const answer = await fetch(`${node}/guest`, { method: "POST" }).catch(() => null);
    if (answer?.ok) return { token: (await answer.json()).token };
    if (answer?.status === 404) return { name: `guest-${Math.random().toString(36).slice(2)}` }; // a server without authentication
    const reason = await answer?.text().catch(() => "");
    if (reason) explainLoading(t("refused", { reason: reason.slice(0, 300) }));
    signal(false);
    await pauseBeforeRetry();
  }
}

// The text is visible only until the page has something else to show.
function explainLoading(text) {
  write("obstacle", text);
}

function signal(isConnected) {
  body.classList.toggle("away", !isConnected);
  write("where", t(isConnected ? "connected" : "reconnecting"));
  if (!isConnected) onOffline();
  drawWaiting();
}

let onOffline = () => {};

/** Sets the function that is called when the page finds that it has no connection. */
export function whenOffline(listener) {
  onOffline = listener;
}

const MAX_CLOCK_ERROR_MS = 1000;
let interruptedQuestion = "";

/** Reports whether the show's clock may differ from those on the phones, which keep running during an outage. */
export function isInterrupted({ opened_at, q, phase, stopped, stoppage_ms }) {
  const hasOutage = stopped || stoppage_ms > MAX_CLOCK_ERROR_MS || body.classList.contains("away");
  if (phase === "question" && hasOutage) interruptedQuestion = `${opened_at} ${q}`;
  return interruptedQuestion === `${opened_at} ${q}`;
}

let notices = { online: "", offline: t("offline") };

/** Sets the notice for while the page is connected, and the one for while it is not. */
export function setNotices(online, offline) {
  notices = { online: online || "", offline };
  drawWaiting();
}

/**
 * Says why the show waits, if it does. A host gives an own text for the pause after a long stoppage.
 * It never says so of an open question: a player who believed it would run out of time.
 */
export function explainWaiting(stage, pausedText = t("pausedByStoppage")) {
  const paused = stage?.paused_by_stoppage && pausedText;
  if (stage?.phase !== "question") return setNotices(stage?.stopped ? t("stopped") : paused, t("offline"));
  const cause = stage.stopped ? t("fault") : paused;
  setNotices((isInterrupted(stage) || cause) && `${t("answerOnPhone")} ${cause || ""}`, `${t("answerOnPhone")} ${t("offline")}`);
}

/** A pause does not stop an open question. */
export const pauseOf = ({ paused, phase }) => paused && t(phase === "question" ? "pausesNext" : "paused");

function drawWaiting() {
  const text = body.dataset.view === "lost" ? "" : body.classList.contains("away") ? notices.offline : notices.online;
  if (!isNew("waiting", text)) return;
  write("waiting", text);
  if ($("picture")) fit();
}

let wantsAwake = false;
let wakeLock = null; // a promise of the lock, or of null if the browser has refused it

/** Keeps the display on, or lets it sleep again. Browsers allow that only with https or on localhost, and not in low-power mode. */
export function keepAwake(isWanted) {
  wantsAwake = isWanted;
  const isPossible = isWanted && document.visibilityState === "visible";
  if (isPossible) {
    wakeLock ||= navigator.wakeLock?.request("screen").catch(() => null);
  } else {
    wakeLock?.then((lock) => lock?.release());
    wakeLock = null;
  }
}

// A hidden page loses its lock. Safari grants one only after a touch.
document.addEventListener("visibilitychange", () => keepAwake(wantsAwake));
addEventListener("click", async () => {
  const lock = await wakeLock;
  if (!lock || lock.released) wakeLock = null;
  keepAwake(wantsAwake);
});

/** Shows why the page cannot go on. */
export function stop(why, action = t("continueHere")) {
  write("back", action);
  for (const dialog of document.querySelectorAll("dialog[open]")) dialog.close();
  $("why").textContent = why;
  $("back").onclick = () => location.reload();
  clock(null);
  show("lost", "night");
  drawWaiting();
  keepAwake(false);
}

/** Waits, unless the time is negative. Browsers take a delay modulo 2³² ms, so one that is far in the past could end days from now. */
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, Math.max(ms, 0)));

/** Asks the room again and again. The host and the screen do that instead of joining, because a member would count as a player. */
export async function follow(game, event, draw, { payload = {}, refusal = "notHost" } = {}) {
  while (game.state !== "lost") {
    try {
      const reply = await game.call(topic, event, payload, 3000);
      signal(true);
      draw(reply);
    } catch (error) {
      if (!error.code) throw error;
      if (error.code === "forbidden") return stop(t(refusal));
      signal(false);
    }
    await sleep(200);
  }
}

// ---- drawing ----

export function show(view, sky) {
  Object.assign(body.dataset, { view, sky });
  for (const section of document.querySelectorAll("section")) section.classList.toggle("on", section.dataset.on === view);
}

const RIGHT_TO_LEFT = /[\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]/u;

// Returns the direction of most words. A browser goes by the first letter, which turns a Hebrew question about "DNA" around.
// Names, abbreviations and quotations are often foreign, so they count less.
function directionOf(text) {
  if (!RIGHT_TO_LEFT.test(text)) return "auto";
  let balance = 0;
  for (const [word] of text.matchAll(/["“„«][^"“”»]*["“”»]|\p{sc=Han}|\p{L}[\p{L}\p{M}]*/gu)) {
    balance += (RIGHT_TO_LEFT.test(word) ? 1 : -1) * (/^\P{L}/u.test(word) ? 1 : /\p{Lu}/u.test(word) ? 2 : 5);
  }
  return balance > 0 ? "rtl" : balance < 0 ? "ltr" : "auto";
}

export function element(tag, text, className = "") {
  return Object.assign(document.createElement(tag), { textContent: text, className, dir: directionOf(text) });
}

/** Sets a text only if it is new: a screen reader would say it again. */
export function write(id, ...parts) {
  const text = parts.filter(Boolean).join(" ");
  if ($(id).textContent === text) return;
  $(id).textContent = text;
  $(id).dir &&= directionOf(text);
}

const drawn = new Map();

/** Reports whether a part of the page has other values than the last time. */
export function isNew(part, ...values) {
  const text = JSON.stringify(values);
  return drawn.get(part) !== text && Boolean(drawn.set(part, text));
}

/** On an island the times of a stage are those of the hub, and this much too early. */
export const lagOf = (stage) => stage?.lag_ms || 0;
export const rightOf = (result) => result.answers || (result.answer < 0 ? [] : [result.answer]);
export const stepOf = (question) => t(question.poll ? "stepOfPoll" : "step", question);
export const dotted = (...parts) => parts.filter(Boolean).join(" · ");

/** Players who have left or were removed since their answer still count for that question. */
export const playersOf = ({ question, players, answered }) => Math.max(players, question ? answered : 0);

export function prizeOf({ count, share }) {
  return count ? dotted(t("winners", { n: count }), share && t("share", { n: share })) : "";
}

/** Draws the show's title, logo and colour. */
export function drawBrand(stage) {
  const { title, logo, color } = stage || {};
  write("title", (document.title = title || t("title")));
  if (!isNew("brand", logo, color)) return;
  Object.assign($("logo"), { hidden: !logo, onerror: () => ($("logo").hidden = true) }, logo && { src: logo });
  body.classList.toggle("branded", Boolean(color));
  for (const [shade, luminance] of Object.entries(SHADES)) body.style.setProperty(`--${shade}`, color ? shadeOf(color, luminance) : "");
}

// The range of relative luminance for each shade of the host's colour. So text has a contrast of at least 4.5 with any colour.
const SHADES = { ground: [.005, .007], card: [.011, .013], raised: [.02, .022], hill: [.02, .03], control: [.035, .04], sky: [.03, .17],
  accent: [.45, 1], soft: [.65, .7] };

function shadeOf(color, [least, most]) {
  const luminanceOf = ([r, g, b]) => .2126 * r + .7152 * g + .0722 * b;
  const original = color.match(/\w\w/g).map((hex) => (parseInt(hex, 16) / 255) ** 2.2);
  const gain = Math.max(1, Math.min(2.5, least / luminanceOf(original), 1 / Math.max(...original))); // white alone would make it grey
  const linear = original.map((c) => c * gain);
  const luminance = luminanceOf(linear);
  const adjust = (c) => (luminance < least ? c + ((1 - c) * (least - luminance)) / (1 - luminance) : c * Math.min(1, most / luminance));
  return `rgb(${linear.map((c) => Math.round(255 * adjust(c) ** (1 / 2.2)))})`;
}

function drawPicture({ picture, alt }) {
  const image = $("picture");
  if (!image || !isNew("picture", picture, alt)) return;
  body.classList.toggle("pictured", Boolean(picture));
  image.removeAttribute("src"); // otherwise the last picture stays until this one has loaded
  Object.assign(image, { hidden: !picture, alt: alt || t("picture") });
  if (!picture) return;

  const source = findPictureSource(picture);
  let retries = 3;
  image.onerror = async () => {
    await pauseBeforeRetry();
    if ([source, picture].includes(image.getAttribute("src")) && retries-- > 0) image.src = picture;
  };
  image.src = source;
}

function runReadingBar(ms) {
  const bar = $("readingBar");
  bar?.getAnimations().forEach((animation) => animation.cancel());
  if (ms && !isQuiet) bar?.animate([{ scale: "0 1" }, { scale: "1 1" }], ms);
}

/** Returns the elements of a name. The tag of a namesake is apart, so that it stays when a long name is cut. */
export function buildName(nick) {
  const [, name, tag] = nick.match(/^(.*?)(?: (#\w{4}))?$/s);
  const whole = Object.assign(element("span", "", "name"), { dir: "ltr", title: nick });
  const isLatin = /^[ -ÿ]*$/.test(name); // our font draws nothing for a letter that the device lacks. The system's draws a box
  whole.append(element("bdi", name, isLatin ? "" : "systemFont"), tag ? element("i", tag) : "");
  return whole;
}

/** Draws a list of {player, nick}. Lines that stay are kept, with their focus. complete(line, entry) adds to a new line. */
export function drawNames(id, entries, complete = () => {}) {
  const keyOf = ({ player, nick, claim }) => `${player} ${claim} ${nick}`;
  const wanted = new Map(entries.map((entry) => [keyOf(entry), entry]));
  for (const line of [...$(id).children]) if (!wanted.delete(line.dataset.key)) line.remove();
  $(id).prepend(
    ...[...wanted].map(([key, entry]) => {
      const line = Object.assign(element("li", ""), { dir: "ltr" });
      line.dataset.key = key;
      line.append(buildName(entry.nick));
      complete(line, entry);
      return line;
    })
  );
}

/** Draws the question, and the bars of its result. Returns the buttons of the choices. */
export function drawChoices({ opened_at, phase, question, result, reading_ms, paused, stopped }) {
  if (isNew("choices", opened_at, question.q, question.choices)) {
    $("choices").replaceChildren(
      ...question.choices.map((text, i) => {
        const button = element("button", "");
        button.dir = "ltr";
        button.append(element("b", letters[i]), element("span", text), element("small", ""));
        return button;
      })
    );
  }
  drawPicture(question);
  body.classList.toggle("reading", phase === "reading");
  if (isNew("reading", opened_at, question.q, phase === "reading" && !paused && !stopped)) runReadingBar(!paused && !stopped && reading_ms);
  write("question", question.text);
  body.classList.toggle("told", Boolean(result));
  const all = Math.max(1, ...(result?.counts || []));
  const buttons = [...$("choices").children];
  buttons.forEach((button, i) => {
    const isRight = Boolean(result) && rightOf(result).includes(i);
    button.classList.toggle("right", isRight);
    button.style.setProperty("--share", result ? result.counts[i] / all : 0);
    button.firstChild.textContent = isRight ? "✓" : letters[i];
    button.firstChild.ariaLabel = isRight ? t("rightChoice") : letters[i];
    button.lastChild.textContent = result ? result.counts[i].toLocaleString(language) : "";
  });
  return buttons;
}

export function drawBoard(id, entries, { hasPoints, me }) {
  if (!isNew(id, entries, me)) return false;
  $(id).replaceChildren(
    ...entries.map(({ rank, player, nick, points }) => {
      const line = element("li", "", player === me ? "me" : "");
      line.dir = "ltr";
      line.dataset.rank = rank;
      line.append(element("b", hasPoints ? rank : ""), buildName(nick), element("small", hasPoints ? points.toLocaleString(language) : ""));
      return line;
    })
  );
  return true;
}

/** Makes the text smaller until nothing has to be scrolled: a choice below the edge would cost its reader time. */
export function fit() {
  const main = document.querySelector("main");
  const section = document.querySelector("section.on");
  const shrinkTo = (least) => {
    for (let scale = 100; scale >= least; scale -= 4) {
      main.style.setProperty("--fit", scale / 100);
      if (section.offsetHeight <= main.clientHeight) return true;
    }
    return false;
  };
  body.classList.remove("crowded");
  if (!section || shrinkTo(50) || !document.documentElement.matches(".screen")) return;
  body.classList.add("crowded"); // nobody can scroll a big screen, so the text takes room from the picture or the leaderboard
  shrinkTo(12);
}

if ($("picture")) {
  addEventListener("resize", fit);
  document.fonts.addEventListener("loadingdone", fit);
}

// ---- the sun is the clock ----

let sunset = [];
let ticking;

/** Lets the sun set within so many ms, and then calls onEnd. null stops it. */
export function clock(ms, onEnd = () => {}) {
  sunset.splice(0).forEach((animation) => animation.cancel());
  clearTimeout(ticking);
  if (ms === null) return;
  const closes = performance.now() + ms;
  const time = { duration: Math.max(ms, 1), fill: "forwards" };
  if (!isQuiet) sunset.push(document.querySelector(".sun").animate([{ transform: "translateY(0%)" }, { transform: "translateY(118%)" }], time));
  sunset.push(document.querySelector(".dusk").animate([{ opacity: 0 }, { opacity: 0.25, offset: 0.45 }, { opacity: 1 }], time));
  const tick = () => {
    const left = Math.max(0, closes - performance.now());
    write("clock", String(Math.ceil(left / 1000)));
    ticking = left ? setTimeout(tick, Math.min(left, 100)) : setTimeout(onEnd);
  };
  tick();
}

export function confetti() {
  const colours = ["#ffc94a", "#ff6f59", "#2fd0a0", "#fff4dd", "#7cc7de"];
  for (let i = 0; i < (isQuiet ? 0 : 70); i++) {
    const piece = element("i", "", "paper");
    Object.assign(piece.style, { left: `${Math.random() * 100}vw`, background: colours[i % colours.length] });
    body.append(piece);
    const fall = { transform: `translate(${Math.random() * 160 - 80}px, 110vh) rotate(${Math.random() * 1400}deg)` };
    const time = { duration: 2200 + Math.random() * 2200, delay: Math.random() * 700, easing: "cubic-bezier(.3,.1,.7,1)" };
    piece.animate([{ transform: "rotate(0)" }, fall], time).onfinish = () => piece.remove();
  }
}
