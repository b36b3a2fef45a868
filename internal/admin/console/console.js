"use strict";
// The console of a cluster, served by every node. All numbers come from the node that serves the page, which asks the others: so the page
// shows the cluster as that node sees it, which matters when the network is split.

const $ = (id) => document.getElementById(id);
const wait = (ms) => new Promise((done) => setTimeout(done, ms));

// el makes an element. Text is always text: names of players and nodes come from outside.
function el(tag, props = {}, ...children) {
  const e = document.createElement(tag);
  for (const [k, v] of Object.entries(props)) k === "style" ? e.style.cssText = v : e[k] = v;
  e.append(...children.filter((c) => c != null));
  return e;
}
function svg(tag, attrs, text) {
  const e = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [k, v] of Object.entries(attrs)) e.setAttribute(k, v);
  if (text != null) e.textContent = text;
  return e;
}

// Requests. A secured admin port asks for a token once; it stays in this tab.
let token = sessionStorage.getItem("gamed-token") || "", asking = null;
async function api(path, options = {}) {
  const res = await fetch(path, { ...options, headers: token ? { Authorization: "Bearer " + token } : {}, cache: "no-store" });
  if (res.status === 401) {
    asking = asking || (async () => {
      token = (prompt("Token of this admin port:") || "").trim();
      sessionStorage.setItem("gamed-token", token);
      await wait(1000);
      asking = null;
    })();
    await asking;
    throw new Error("a token is needed");
  }
  if (!res.ok) {
    const body = await res.json().catch(() => ({}));
    // The hint of a 404 suspects a typo, but most names here were clicked.
    throw new Error([body.error || res.statusText, res.status !== 404 && body.hint].filter(Boolean).join("; "));
  }
  return res;
}
// Without the timeout, the page of a frozen node would say "The cluster is healthy" for ever.
const get = async (path) => (await api(path, { signal: AbortSignal.timeout(4000) })).json();
async function post(path, question) {
  if (!confirm(question)) return;
  try { await api(path, { method: "POST" }); } catch (e) { alert(e.message); }
}

// stream calls f with each server-sent event and reconnects for ever.
async function stream(path, f) {
  for (;;) {
    try {
      const reader = (await api(path)).body.pipeThrough(new TextDecoderStream()).getReader();
      for (let rest = ""; ;) {
        const { value, done } = await reader.read();
        if (done) break;
        rest += value;
        for (let end; (end = rest.indexOf("\n\n")) >= 0; rest = rest.slice(end + 2)) {
          const data = rest.slice(0, end).split("\n").filter((l) => l.startsWith("data: ")).map((l) => l.slice(6)).join("\n");
          if (data) f(JSON.parse(data));
        }
      }
    } catch { /* ask() shows that the node is gone */ }
    await wait(1000);
  }
}

// A node keeps its colour: by the number at the end of its name, otherwise by its letters, and always the same in this browser.
const palette = ["#3d7bf0", "#f08a24", "#9a5be0", "#12a5a5", "#e0559a", "#8c9a1f", "#5a6b85", "#b8743c", "#45a9e8", "#c0a000"];
const colours = Object.assign(Object.create(null), JSON.parse(localStorage.getItem("gamed-colours") || "{}"));
function colourOf(node) {
  if (!node) return "#8885";
  if (!(node in colours)) {
    const number = /(\d{1,4})$/.exec(node);
    let c = number ? number[1] - 1 : [...node].reduce((sum, l) => sum * 31 + l.charCodeAt(0) >>> 0, 7);
    const taken = Object.values(colours);
    for (let i = 0; i < palette.length && taken.includes((c + palette.length) % palette.length); i++) c++;
    colours[node] = (c + palette.length) % palette.length;
    localStorage.setItem("gamed-colours", JSON.stringify(colours));
  }
  return palette[colours[node]];
}

const short = (n) => n == null ? "–" : n >= 1e6 ? (n / 1e6).toFixed(1) + " M" : n >= 1e4 ? Math.round(n / 1e3) + " k" : n >= 100 || Number.isInteger(n) ? Math.round(n).toLocaleString("en") : n.toFixed(1);
const size = (b) => b ? (b >= 2 ** 30 ? (b / 2 ** 30).toFixed(1) + " GB" : Math.round(b / 2 ** 20) + " MB") : "–";

// The verdict: is the cluster healthy?
const signs = { well: "✓", warning: "!", critical: "✕", asking: "…" };
let lastVerdict = "";
function verdict(v) {
  $("rooms").textContent = (v.rooms ?? []).map((r) => `${r.topic}: ${r.members.toLocaleString("en")} members, on ${r.node}${islandsOf(r)}`).join(" · ");
  if (lastVerdict === (lastVerdict = JSON.stringify({ ...v, rooms: null }))) return; // a screen reader would read it again, and selected text would be lost
  document.body.dataset.level = v.level;
  $("sign").textContent = signs[v.level];
  $("title").textContent = v.title;
  $("survives").textContent = v.survives ?? "";
  $("findings").replaceChildren(...[...v.findings, ...v.notes ?? []].map((f) => el("li", {}, f.text, f.todo ? el("small", {}, f.todo) : null)));
  document.title = (v.level === "well" ? "" : signs[v.level] + " ") + "gamed: " + v.title;
  const c = getComputedStyle(document.documentElement).getPropertyValue("--" + v.level);
  $("icon").href = "data:image/svg+xml," + encodeURIComponent(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 8 8"><circle cx="4" cy="4" r="4" fill="${c}"/></svg>`);
}

// The mesh: which nodes have links. Groups that cannot reach each other are drawn apart.
function mesh(nodes) {
  const linked = (a, b) => (a.links || []).includes(b.node) || (b.links || []).includes(a.node);
  const sorted = [...nodes].sort((a, b) => (a.state === "dead" || a.state === "suspect") - (b.state === "dead" || b.state === "suspect") || a.node.localeCompare(b.node, "en", { numeric: true }));
  const r = sorted.length < 2 ? 0 : 84, dot = Math.max(9, 25 - sorted.length);
  const at = new Map(sorted.map((n, i) => {
    const a = 2 * Math.PI * i / sorted.length - Math.PI / 2, gone = n.state === "dead" || n.state === "suspect";
    return [n, [Math.cos(a) * r * (gone ? 1.22 : 1) * 1.15, Math.sin(a) * r * (gone ? 1.1 : 1)]];
  }));
  const parts = [];
  for (const [a, [x1, y1]] of at) for (const [b, [x2, y2]] of at) {
    if (a.node < b.node) parts.push(svg("line", { x1, y1, x2, y2, class: linked(a, b) ? "" : "cut" }));
  }
  for (const [n, [x, y]] of at) {
    const gone = n.state === "dead" || n.state === "suspect", g = svg("g", { class: gone ? "gone" : "" });
    g.append(svg("circle", { cx: x, cy: y, r: dot, fill: colourOf(n.node) }));
    if (gone) g.append(svg("text", { x, y, class: "x" }, "✕"));
    if (sorted.length <= 12) g.append(svg("text", { x, y: y < -20 ? y - dot - 8 : y + dot + 16 }, n.node.length > 16 ? n.node.slice(0, 15) + "…" : n.node));
    parts.push(g);
  }
  $("mesh").replaceChildren(...parts);
}

function number(name, value, high) { return el("div", {}, el("dt", {}, name), el("dd", { className: high ? "high" : "" }, value)); }

function card(n, count) {
  const gone = n.state === "dead", foot = el("footer", {}, `${(n.links || []).length} of ${count - 1} links` + (n.version ? " · " + n.version : ""));
  const path = "api/v1/nodes/" + encodeURIComponent(n.node);
  if (n.state === "alive" && count > 1) foot.append(el("button", { onclick: () => post(path + "/drain", `Move all partitions and players off ${n.node}? It keeps running, empty.`) }, "Drain"));
  if (n.state === "draining") foot.append(el("button", { onclick: () => post(path + "/undrain", `Let ${n.node} take partitions and players again?`) }, "Undo drain"));
  const giveUp = () => get(path + "/loss").then((loss) => post(path + "/forget", `Give up ${n.node}? What is lost: ${loss.text}.`), (e) => alert(e.message));
  if (gone) foot.append(el("button", { onclick: giveUp }, "Give up"));
  return el("article", { className: "node " + n.state, style: "--mine:" + colourOf(n.node) },
    el("h3", {}, n.node, el("span", { className: "state" }, n.state)),
    el("dl", {}, number("players", gone ? "–" : short(n.sessions)), number("msg/s", gone ? "–" : short(n.messages)), number("delay ms", gone || n.latency_ms == null ? "–" : short(n.latency_ms), n.latency_ms > 100),
      number("failed/s", gone ? "–" : short(n.failing), n.failing > 1), number("memory", gone ? "–" : size(n.memory)), number("partitions", short(n.partitions))),
    foot);
}

// cards shows the nodes. It replaces only what has changed, so that a button keeps the focus and does not vanish under the pointer.
function cards(nodes) {
  const fresh = nodes.map((n) => card(n, nodes.length)), old = [...$("nodes").children];
  const heads = (all) => all.map((c) => c.firstChild.textContent).join();
  if (heads(fresh) !== heads(old)) return $("nodes").replaceChildren(...fresh);
  fresh.forEach((c, i) => {
    old[i].lastChild.firstChild.replaceWith(c.lastChild.firstChild);
    old[i].querySelector("dl").replaceWith(c.querySelector("dl"));
  });
}

// History: for each node the points that the server kept, then one a second.
const kinds = { messages: "messages", players: "sessions", latency: "latency_ms", failed: "failing" };
const points = []; // {t, nodes: {name: {messages, sessions, latency_ms, failing}}}
let span = +(localStorage.getItem("gamed-span") || 300), plots = {}, drawnNodes = "";
let ahead = 0; // the node's clock minus the browser's, in seconds
const now = () => Date.now() / 1000 + ahead;
const marks = []; // events that are drawn into the charts: {t, bad}

function drawMarks(u) {
  const g = u.ctx;
  for (const m of marks) {
    const x = u.valToPos(m.t, "x", true);
    if (x < u.bbox.left || x > u.bbox.left + u.bbox.width) continue;
    g.fillStyle = m.bad ? "#e0394ab0" : "#8a96a860";
    g.fillRect(x, u.bbox.top, m.bad ? 2 : 1, u.bbox.height);
  }
}
function charts() {
  const names = [...new Set(points.flatMap((p) => Object.keys(p.nodes)))].sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const dark = document.documentElement.dataset.theme, key = names.join() + dark;
  const from = now() - span, shown = points.filter((p) => p.t >= from);
  for (const [id, field] of Object.entries(kinds)) {
    const data = [shown.map((p) => p.t), ...names.map((n) => shown.map((p) => p.nodes[n]?.[field] ?? null))];
    if (key !== drawnNodes || !plots[id]) {
      plots[id]?.destroy();
      const ink = dark === "dark" ? "#93a1b5" : "#5b6778", grid = { stroke: dark === "dark" ? "#253041" : "#e8ecf2", width: 1 };
      plots[id] = new uPlot({
        width: $(id).clientWidth, height: 150, legend: { show: false }, cursor: { y: false, sync: { key: "all" } }, hooks: { draw: [drawMarks] },
        series: [{}, ...names.map((label) => ({ label, stroke: colourOf(label), width: 2, points: { show: false }, spanGaps: false }))],
        scales: { x: { time: true, range: () => [now() - span, now()] }, y: { range: (_, lo, hi) => [0, Math.max(hi || 0, 1) * 1.12] } },
        axes: [{ stroke: ink, size: 26, grid: { show: false }, ticks: { show: false }, values: (_, v) => v.map((t) => new Date(t * 1000).toLocaleTimeString("en-GB", { hour: "2-digit", minute: "2-digit" })) }, { stroke: ink, grid, ticks: { show: false }, size: 46, values: (_, v) => v.map(short) }],
      }, data, $(id));
    } else plots[id].setData(data);
  }
  drawnNodes = key;
}
function setSpan(s) {
  span = s;
  localStorage.setItem("gamed-span", s);
  for (const b of $("spans").children) b.className = +b.dataset.span === s ? "on" : "";
  charts();
}

const before = {};
function stats(s) {
  const t = Date.parse(s.time) / 1000;
  $("from").textContent = "as " + s.node + " sees it";
  for (const n of s.nodes) {
    const b = before[n.node];
    if (b && t > b.t && n.calls >= b.calls) {
      n.messages = (n.calls - b.calls + n.pushes - b.pushes) / (t - b.t);
      n.failing = (n.failed - b.failed) / (t - b.t);
    }
    if (n.state !== "dead" && !n.error) before[n.node] = { t, calls: n.calls, pushes: n.pushes, failed: n.failed };
  }
  ahead = t - Date.now() / 1000;
  const living = s.nodes.filter((n) => n.state !== "dead" && !n.error);
  points.push({ t, nodes: Object.fromEntries(living.map((n) => [n.node, n])) });
  while (points.length && points[0].t < t - 3600) points.shift();
  const sum = (k) => living.reduce((total, n) => total + (n[k] || 0), 0);
  $("sums").replaceChildren(...[["nodes", living.length + (living.length < s.nodes.length ? " of " + s.nodes.length : "")], ["players", short(sum("sessions"))],
    ["messages/s", short(sum("messages"))], ["ms latency", short(Math.max(0, ...living.map((n) => n.latency_ms || 0)))]].map(([k, v]) => el("div", {}, el("dt", {}, k), el("dd", {}, v))));
  mesh(s.nodes);
  cards(s.nodes);
  charts();
}

const bad = /dead|suspect|down|lost|refused|panic|slow|ailing|minority|blocked|exhausted/;
const eventNames = { member_joined: "joined the cluster", member_suspect: "does not respond", member_dead: "is down", member_left: "left the cluster",
  member_draining: "is moving its players to other nodes", link_down: "connection lost", link_up: "connected again", ailing: "unhealthy node",
  player_revoked: "tokens revoked", player_unrevoked: "revocation undone" };
const unlinked = new Set(); // the nodes whose link has failed

// isRoutine reports whether an event only follows from others. "gamed cluster events" lists those too.
function isRoutine(e) {
  if (e.kind === "link_up") return !unlinked.delete(e.node);
  return e.kind === "table_installed" || e.kind === "link_down" && e.text === "unwanted";
}

let seen = 0;
function event(e) {
  if (e.seq <= seen) { if (e.seq > 1) return; seen = 0; $("events").replaceChildren(); marks.length = 0; } // the node was restarted
  seen = e.seq;
  if (isRoutine(e)) return;
  if (e.kind === "link_down") unlinked.add(e.node);
  const wrong = bad.test(e.kind), at = new Date(e.time);
  const text = e.kind.startsWith("member_") && e.kind !== "member_refused" ? "" : e.text;
  if (wrong || /joined|draining/.test(e.kind)) marks.push({ t: at / 1000, bad: wrong });
  if (marks.length > 200) marks.shift();
  $("events").prepend(el("li", { className: wrong ? "bad" : "" }, el("time", {}, at.toLocaleTimeString("en-GB")), el("i", { className: "dot", style: "--mine:" + colourOf(e.node) }),
    el("span", {}, [e.node, eventNames[e.kind] ?? e.kind.replaceAll("_", " "), text].filter(Boolean).join(" · "))));
  while ($("events").children.length > 200) $("events").lastChild.remove();
}

async function table() {
  const t = await get("api/v1/table"), dots = 2, c = $("partitions"), cols = 128;
  $("term").textContent = "table " + t.term;
  c.width = cols * dots; c.height = Math.ceil(t.partitions.length / cols) * dots;
  const g = c.getContext("2d"), filling = {};
  t.partitions.forEach((p, i) => {
    g.fillStyle = colourOf(p.owner);
    g.fillRect(i % cols * dots, Math.floor(i / cols) * dots, dots, dots);
    for (const n of p.filling) filling[n] = (filling[n] || 0) + 1;
  });
  const alone = t.partitions.filter((p) => p.owner && !p.copies.length && !p.filling.length).length, lost = t.partitions.filter((p) => !p.owner).length;
  const moves = Object.entries(filling).map(([n, k]) => `${n} is receiving ${k} partitions`);
  if (lost) moves.push(`${lost} partitions have no owner`);
  if (alone) moves.push(alone + lost === t.partitions.length ? "there are no copies: this node is alone" : `${alone} partitions have no copy`);
  const text = moves.join("; ") || "nothing is moving, and every partition has its copy";
  $("moving").textContent = text[0].toUpperCase() + text.slice(1) + ".";
}

async function looks() {
  const [sup, letters] = await Promise.all([get("api/v1/supervision"), get("api/v1/deadletters?limit=5")]);
  const rows = [];
  const row = (text, more) => rows.push(el("li", {}, text, more ? el("small", {}, more) : null));
  for (const n of sup.nodes) {
    if (n.error) row(`${n.node} does not respond`, n.error);
    for (const w of n.workers || []) if (w.running_ms > 100) row(`${n.node}: a handler has run for ${short(w.running_ms / 1000)} s`, [w.key, w.what].filter(Boolean).join(" · "));
    for (const q of n.quarantined || []) row(`${q.key} is quarantined: its handlers failed repeatedly`, "on " + n.node);
  }
  for (const l of letters.dead_letters) {
    row(`${l.waiting ? "A message is waiting" : l.id ? "A message was rejected" : "A handler failed"}: ${l.key} ${l.what}`, l.cause);
  }
  $("looks").replaceChildren(...rows.length ? rows : [el("li", {}, "No failed messages, no slow handlers.")]);
}

// accountButtons returns the buttons that show and change a player's link, ban and erasure. They write their result into output.
function accountButtons(name, output) {
  const path = "api/v1/players/" + encodeURIComponent(name);
  const send = (to, body) => api(to, { method: "POST", body: JSON.stringify(body) });
  const button = (label, action) => el("button", { id: "player-" + label.toLowerCase(), onclick: async () => {
    try {
      const done = await (await action())?.json?.();
      const warning = done?.unknown ? `Done, but ${name} is unknown: the cluster had no login and no state under that name.\n` : "";
      output.textContent = warning + JSON.stringify(await get(path + "/account"), null, 2);
    } catch (err) { output.textContent = err.message; }
  } }, label);

  const ban = () => {
    const reason = prompt(`Why is ${name} banned? The player sees this text.`);
    const hours = reason ? prompt("For how many hours? Leave this empty for a permanent ban.") : null;
    if (hours === null) return;
    if (hours && !(hours > 0)) throw new Error("the hours must be a positive number");
    return send(path + "/ban", { reason, until: hours ? new Date(Date.now() + hours * 3600e3).toISOString() : undefined });
  };
  const link = () => {
    const guest = prompt("The guest's token:");
    const account = guest && prompt("The account's token:");
    return account && send("api/v1/link", { guest: guest.trim(), account: account.trim() });
  };
  return [
    button("Account", () => {}),
    button("Ban", ban),
    button("Unban", () => confirm(`Lift the ban of ${name}?`) && send(path + "/unban")),
    button("Link", link),
    button("Erase", () => confirm(`Erase ${name} in all games? This cannot be undone.`) && send(path + "/erase")),
  ];
}

$("find").onsubmit = (e) => { e.preventDefault(); showEntity(); };

// showEntity describes the player or room in the search field.
async function showEntity({ withState = false } = {}) {
  const text = $("key").value.trim(), name = text.replace(/^player\//, "");
  const room = name === text && /^[a-z0-9_-]+[:/][\w.-]*$/.test(text), key = text.replace(":", "/"); // a user id may contain : and / too
  const list = (rows) => el("dl", {}, ...rows.flatMap(([k, v]) => [el("dt", {}, k), el("dd", {}, v)]));
  const tags = (all) => all.length ? el("span", {}, ...all.map((t) => el("span", { className: "tag" }, String(t)))) : "none";
  const place = (node) => el("span", {}, node ? el("i", { className: "dot", style: "--mine:" + colourOf(node) }) : null, " " + (node || "not connected"));
  // Reading a state is logged and needs a role, so it waits for a click.
  const stored = el("pre", {});
  const statePath = room ? "rooms/" + encodeURIComponent(key.replace("/", ":")) : "players/" + encodeURIComponent(name);
  const exact = (_, v, raw) => typeof v === "number" && JSON.rawJSON ? JSON.rawJSON(raw.source) : v; // JavaScript would round 64-bit numbers
  const showState = async () => {
    stored.textContent = await api(`api/v1/${statePath}/state`, { signal: AbortSignal.timeout(4000) }).then((r) => r.text())
      .then((text) => JSON.stringify(JSON.parse(text, exact), null, 2), (err) => err.message);
  };
  try {
    if (room) {
      const at = await get("api/v1/locate?key=" + encodeURIComponent(key));
      $("found").replaceChildren(list([["owner", place(at.owner)], ["copies", tags(at.copies)], ["partition", at.partition]]));
      return;
    }
    const p = await get("api/v1/players/" + encodeURIComponent(name));
    $("found").replaceChildren(list([["player", p.player], ["lives on", place(p.owner)], ["connected to", p.session ? place(p.gateway) : "offline"], ["copies", tags(p.copies)], ["waiting messages", p.mailbox], ["topics", tags(p.topics)], ["last commands", tags(p.commands || p.refs)]]),
      el("button", { onclick: async () => { await post("api/v1/players/" + encodeURIComponent(name) + "/kick", `End the session of ${name}?`); $("find").requestSubmit(); } }, "Kick"));
  } catch (err) { $("found").replaceChildren(el("p", {}, err.message)); } finally {
    $("found").append(...(room ? [] : accountButtons(name, stored)), el("button", { onclick: showState }, "Stored state"), stored);
    if (withState) showState();
  }
}

// liveList runs the list of rooms or players. It loads only on request, because each page makes the workers visit all their entities.
function liveList(kind, cellsOf) {
  const part = (selector) => $("live-" + kind).querySelector(selector);
  const link = (name) => el("a", { href: "#find", title: "show the state", onclick: () => { $("key").value = kind === "players" ? "name=" + name : name; showEntity({ withState: true }); } }, name);
  let newest = 0;

  // cursors has the cursor of each page up to the wanted one.
  async function load(filter, cursors) {
    const request = ++newest;
    const page = await get(`api/v1/${kind}?` + new URLSearchParams({ filter, cursor: cursors.at(-1), limit: 10 }))
      .catch((err) => ({ [kind]: [], errors: [err.message] }));
    if (request !== newest) return;

    const rows = page[kind].map(cellsOf).map(([name, ...rest]) => el("tr", {}, ...[link(name), ...rest].map((cell) => el("td", {}, cell))));
    part("tbody").replaceChildren(...rows);
    part("p").textContent = page.errors ? "Incomplete: " + page.errors.join("; ") : rows.length ? "" : `No ${kind} found. Search again to refresh.`;
    Object.assign(part(".previous"), { disabled: cursors.length < 2, onclick: () => load(filter, cursors.slice(0, -1)) });
    Object.assign(part(".next"), { disabled: !page.cursor, onclick: () => load(filter, [...cursors, page.cursor]) });
  }

  part("form").onsubmit = (e) => { e.preventDefault(); load(part("input").value.trim(), [""]); };
  load("", [""]);
}

const root = document.documentElement;
function theme(to) { root.dataset.theme = to; charts(); }
root.dataset.theme = localStorage.getItem("gamed-theme") || (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light");
$("theme").onclick = () => { theme(root.dataset.theme === "dark" ? "light" : "dark"); localStorage.setItem("gamed-theme", root.dataset.theme); };
$("help").onclick = () => $("keys").showModal();
$("spans").onclick = (e) => e.target.dataset.span && setSpan(+e.target.dataset.span);
addEventListener("resize", () => { drawnNodes = ""; charts(); });
addEventListener("keydown", (e) => {
  if (e.target.matches("input") || e.ctrlKey || e.metaKey || e.altKey) return;
  if (e.key === "/") { e.preventDefault(); $("key").focus(); }
  if (e.key === "t") $("theme").click();
  if (e.key === "?") $("help").click();
  if (["1", "2", "3"].includes(e.key)) setSpan([300, 900, 3600][e.key - 1]);
});

// every calls f again and again, and once more after it failed.
async function every(ms, f, failed = () => {}) { for (;;) { try { await f(); } catch (e) { failed(e); } await wait(ms); } }
every(1000, async () => verdict(await get("api/v1/verdict")), (e) => verdict({ level: "critical", title: "This node does not respond", findings: [{ text: e.message, todo: "Open the console of another node: every node shows the whole cluster." }] }));
every(2000, table);
every(5000, looks);
(async () => {
  try {
    const h = await get("api/v1/history");
    points.push(...h.map((p) => ({ t: Date.parse(p.time) / 1000, nodes: Object.fromEntries(p.nodes.map((n) => [n.node, n])) })));
  } catch { /* an hour of history is nice to have */ }
  liveList("rooms", (r) => [r.topic, r.owner, short(r.members), short(r.state_bytes)]);
  liveList("players", (p) => [p.player, p.owner, p.offline ? "offline" : p.gateway || "away"]);
  setSpan(span);
  stream("api/v1/stats/stream", stats);
  stream("api/v1/events/stream", event);
})();

function islandsOf(room) {
  const line = (i) => `\n  island ${i.name}: ${i.players.toLocaleString("en")} players, ` +
    `${i.connected ? `${i.delay_ms} ms` : "not connected"}, ${i.counted ? "counted" : "not counted"}`;
  return (room.islands ?? []).map(line).join("");
}
