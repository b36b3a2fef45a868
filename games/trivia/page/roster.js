// The players on the host's page: the leaderboard, the newest names, the winners, and the search among all of them.
import { $, dotted, drawBoard, drawNames, element, isNew, t, topic, write } from "./common.js";
import { askToBan } from "./lead.js";

const LIST_LENGTH = 100; // of the room's lists
const TYPING_PAUSE_MS = 400; // each search visits all players

/** Returns the function that draws the lists of a status. order(event, payload) calls the show. */
export function openRoster(game, order) {
  let hasPoints = false;
  let typing;
  const wanted = () => $("search").value.trim();
  const orderAndSearch = (event, payload) => order(event, payload).then(search);

  function drawList(id, entries) {
    if (!drawBoard(id, entries, { hasPoints })) return;
    entries.forEach((entry, i) => $(id).children[i].append(buildActions(entry, orderAndSearch)));
  }

  async function search() {
    const text = wanted();
    if (!text) return drawList("matches", []);
    const { players = [], total, incomplete, error } = await game.call(topic, "search", { text }).catch((error) => ({ error }));
    if (text !== wanted()) return;
    drawList("matches", players.map((entry) => ({ ...entry, rank: "" })));
    if (error) return write("found", t("refused", { reason: error.message }));
    const cut = total > players.length && t("firstOnly", { n: players.length });
    write("found", dotted(t("matches", { n: total }), cut, incomplete && t("searchIncomplete")));
  }

  let removals = 0; // counts the changes of the list, so that a late reply is ignored

  async function drawRemoved(banned) {
    if (!$("removals") || !isNew("removed", banned)) return; // a proxy may serve the HTML of version 0.3
    const version = ++removals;
    const { players = [] } = banned.length ? await game.call(topic, "banned", {}, 3000).catch(() => ({})) : {};
    if (version !== removals) return;
    const entries = banned.map((player) => players.find((found) => found.player === player) || { player, nick: player });
    drawNames("removed", entries, (line, { player, nick }) => {
      const onclick = () => orderAndSearch("unban", { player });
      line.append(Object.assign(element("button", t("unban"), "plain"), { ariaLabel: `${t("unban")} ${nick}`, onclick }));
    });
    $("removals").hidden = !banned.length;
  }

  $("search").placeholder = $("search").ariaLabel = t("searchPlayers");
  $("search").oninput = () => {
    clearTimeout(typing);
    typing = setTimeout(search, TYPING_PAUSE_MS);
  };

  return ({ stage, best, winners, banned, names = [], unavailable = [] }) => {
    drawRemoved((!["paying", "over"].includes(stage.phase) && banned) || []);
    write("unavailable", unavailable.includes("names") && t("namesEnded"), unavailable.includes("removals") && t("countsRemoved"));
    $("unavailable").hidden = !unavailable.length;
    hasPoints = stage.kind === "points" && stage.phase !== "lobby";
    if (isNew("searched", stage.opened_at)) $("search").value = "";
    const unranked = names.filter(({ player }) => !best.some((entry) => entry.player === player));
    drawNames("arrivals", unranked, (line, entry) => line.append(buildActions(entry, order)));
    drawList("best", best);
    drawList("finalists", stage.phase === "approval" ? best.slice(0, winners.count) : []);
    $("best").hidden = $("arrivals").hidden = Boolean(wanted());
    $("matches").hidden = !wanted();
    if (!wanted()) write("found", stage.players > LIST_LENGTH && t("firstOnly", { n: best.length + unranked.length }));
    $("roster").classList.toggle("first", stage.phase === "lobby");
    $("roster").classList.toggle("final", ["paying", "over"].includes(stage.phase));
  };
}

function askToRename({ player, nick }, order) {
  const wanted = prompt(t("askNewName", { nick }))?.trim();
  if (wanted) order("rename", { player, nick: wanted });
}

// A tap on the name reveals its buttons.
function buildActions(entry, order) {
  const build = (key, className, ask) =>
    Object.assign(element("button", t(key), className), { ariaLabel: `${t(key)} ${entry.nick}`, onclick: () => ask(entry, order) });
  const actions = Object.assign(element("details", "", "actions"), { name: "player" });
  const summary = Object.assign(element("summary", ""), { ariaLabel: t("manage", entry) });
  actions.append(summary, build("rename", "", askToRename), build("ban", "danger", askToBan));
  return actions;
}
