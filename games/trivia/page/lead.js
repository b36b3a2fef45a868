// What the host's page shares with a big screen from which the host leads the show.
//
// No tap may do by accident what cannot be undone. So the large button only ever starts a step, and does nothing while a question is on:
// a second tap lands there. Everything else that is final asks first.
import { $, login, name, openStore, t, topic, write } from "./common.js";

export const loginAsHost = () => login(openStore("localStorage"), name === "show" ? "host" : `host ${name}`, { mayBeGuest: false });

export function hasNextQuestion({ q, of, kind, result, finishing }) {
  return q < of && !finishing && Boolean(!result || result.alive || result.uncounted || kind === "points");
}

/** Draws the buttons start, next, busy and close. order(event, payload) calls the show. */
export function drawSteps(stage, order) {
  const { phase, q, of } = stage;
  $("start").hidden = phase !== "lobby" || !of;
  $("next").hidden = phase !== "result";
  $("close").hidden = phase !== "question";
  $("busy").hidden = !of || ["lobby", "result"].includes(phase);
  write("next", t(hasNextQuestion(stage) ? "next" : "finish"));
  write("busy", t({ reading: "isReading", question: "isAnswering", counting: "isCounting" }[phase] || "noMoreQuestions"));
  $("start").onclick = () => order("start");
  $("next").onclick = () => order("next", { q });
  $("close").onclick = () => confirm(t("confirmClose")) && order("close", { q }); // even "2 of 2" may count a player who has left
}

/** Calls the show. A step that has been taken already is no error. */
export async function callShow(game, event, payload) {
  try {
    await game.call(topic, event, payload);
  } catch (error) {
    if (error.code !== "conflict" || !["start", "next", "close"].includes(event)) throw error;
  }
}

export function drawLock({ phase, of, locked }, order) {
  $("lock").hidden = !of || ["judging", "approval", "paying", "over"].includes(phase);
  write("lock", t(locked ? "unlock" : "lock"));
  $("lock").onclick = () => order("lock", { locked: !locked });
}

export function askToBan({ player, nick }, order) {
  if (confirm(t("confirmBan", { nick }))) order("ban", { player });
}
