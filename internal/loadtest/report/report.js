'use strict';
const rows = report.timeline || [], marks = report.faults || [];
while (rows.length > 2 && !rows.at(-1).players) rows.pop(); // everybody has left: only the last answers of the test are in there
const times = rows.map(r => r.t);
// These colours differ for colour-blind people too (Okabe and Ito).
const colours = ['#0072b2', '#e69f00', '#009e73', '#cc79a7', '#56b4e9', '#d55e00', '#8a7a00', '#6a5acd'];
const count = n => Math.round(n).toLocaleString('en');
const ms = v => v == null ? '–' : v === 0 ? '0 ms' : v >= 1000 ? (v / 1000).toFixed(v >= 10000 ? 0 : 1) + ' s' : v >= 10 ? v.toFixed(0) + ' ms' : v.toFixed(v >= 1 ? 1 : 2) + ' ms';
const bytes = n => n >= 1e9 ? (n / 1e9).toFixed(1) + ' GB' : n >= 1e6 ? (n / 1e6).toFixed(1) + ' MB' : n >= 1e3 ? (n / 1e3).toFixed(n >= 1e5 ? 0 : 1) + ' kB' : n + ' B';
const clock = s => Math.floor(s / 60) + ':' + String(Math.round(s % 60)).padStart(2, '0');

// node creates an element with a text.
function node(name, text, parent) {
  const e = document.createElement(name);
  e.textContent = text;
  if (parent) parent.append(e);
  return e;
}

// table fills a table. The first row is the head.
function table(parent, lines) {
  lines.forEach((line, i) => {
    const tr = node('tr', '', parent);
    line.forEach(cell => node(i ? 'td' : 'th', cell, tr));
  });
}

// drawFaults marks the moments when something was done to the cluster.
function drawFaults(u) {
  const c = u.ctx, ratio = devicePixelRatio;
  c.save();
  c.font = `600 ${12 * ratio}px system-ui, sans-serif`;
  c.strokeStyle = c.fillStyle = '#c62232';
  c.lineWidth = 1.5 * ratio;
  c.setLineDash([5 * ratio, 4 * ratio]);
  marks.forEach((m, i) => {
    const x = u.valToPos(m.t, 'x', true), top = u.bbox.top, right = u.bbox.left + u.bbox.width;
    if (x < u.bbox.left || x > right) return;
    c.beginPath(); c.moveTo(x, top); c.lineTo(x, top + u.bbox.height); c.stroke();
    const fits = x + c.measureText(m.fault).width + 8 * ratio < right;
    c.textAlign = fits ? 'left' : 'right';
    const at = [m.fault, x + (fits ? 5 : -5) * ratio, top + (13 + 15 * (i % 3)) * ratio]; // three lines, so that close faults stay readable
    c.save(); c.setLineDash([]); c.strokeStyle = '#fffffff0'; c.lineWidth = 4 * ratio; c.strokeText(...at); c.restore();
    c.fillText(...at);
  });
  c.restore();
}

const grid = { stroke: '#e8ecf2', width: 1 }, ticks = { stroke: '#dfe4ec', width: 1 };
const timeAxis = { stroke: '#5b6778', grid, ticks, incrs: [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600], values: (_, v) => v.map(clock) };
const timeLabel = { label: 'time', value: (_, v) => v == null ? '–' : clock(v) };
const all = [];

// chart creates a chart that keeps the width of its section.
function chart(id, height, options, data) {
  const at = document.getElementById(id);
  const u = new uPlot({ width: at.clientWidth, height, scales: { x: { time: false } }, cursor: { drag: { x: true, y: false }, sync: options.timed ? { key: 'time' } : undefined }, ...options }, data, at);
  all.push([u, at, height]);
}
addEventListener('resize', () => all.forEach(([u, at, height]) => u.setSize({ width: at.clientWidth, height })));

const line = (label, colour, value, more) => ({ label, stroke: colour, width: 2, points: { show: rows.length < 3 }, value: (_, v) => v == null ? '–' : value(v), ...more });

const fromZero = { range: (_, lo, hi) => [0, Math.max(hi * 1.2, 1)] };
const aligned = [null, 64, null, null]; // as wide as the axis of the players, so that the same moments are below each other

chart('calls', 210, {
  timed: true, axes: [timeAxis, { stroke: '#5b6778', grid, ticks, size: 64, values: (_, v) => v.map(count) },
    { scale: 'players', side: 1, stroke: '#8794a6', grid: { show: false }, ticks, size: 64, values: (_, v) => v.map(count) }],
  scales: { x: { time: false }, y: fromZero, players: fromZero },
  series: [timeLabel, line('answered', colours[0], count, { fill: '#0072b222' }), line('failed', '#c62232', count), line('players connected (right)', '#8794a6', count, { scale: 'players', dash: [4, 4] })],
  hooks: { draw: [drawFaults] },
}, [times, rows.map(r => r.calls - r.errors), rows.map(r => r.errors), rows.map(r => r.players)]);

const answered = key => rows.map(r => r.max_ms > 0 ? Math.max(r[key], 0.01) : null);
chart('latency', 230, {
  timed: true, padding: aligned, axes: [timeAxis, { stroke: '#5b6778', grid, ticks, size: 64, values: (_, v) => v.map(x => x == null ? '' : ms(x)) }],
  scales: { x: { time: false }, y: { distr: 3 } },
  series: [timeLabel, line('half of the calls (p50)', colours[2], ms), line('99 of 100 (p99)', colours[1], ms), line('slowest', colours[5], ms, { width: 1 })],
  hooks: { draw: [drawFaults] },
}, [times, answered('p50_ms'), answered('p99_ms'), answered('max_ms')]);

// The heat map: a row r has the calls that took from 10^(r/8) µs. See measure.Bins.Heat.
const bins = rows.flatMap(r => r.heat || []);
const low = Math.min(...bins.map(b => b[0]), 24), high = Math.max(...bins.map(b => b[0]), 32) + 1, most = Math.max(...bins.map(b => b[1]), 1);
function drawHeat(u) {
  const c = u.ctx, x = v => Math.round(u.valToPos(v, 'x', true)), y = v => Math.round(u.valToPos(v, 'y', true));
  c.save();
  rows.forEach(r => (r.heat || []).forEach(([row, n]) => {
    const heat = Math.log1p(n) / Math.log1p(most); // by logarithm, so that single slow calls stay visible
    c.fillStyle = `hsl(208 ${55 + 40 * heat}% ${90 - 62 * heat}%)`;
    c.fillRect(x(r.t), y(row + 1), Math.max(x(r.t + 1) - x(r.t), 1), y(row) - y(row + 1));
  }));
  c.restore();
  drawFaults(u);
}
const decades = [...Array(9).keys()].map(d => d * 8).filter(d => d >= low && d <= high);
chart('heat', 230, {
  timed: true, padding: aligned, legend: { show: false },
  axes: [timeAxis, { stroke: '#5b6778', grid, ticks, size: 64, splits: () => decades, values: (_, v) => v.map(d => ms(10 ** (d / 8) / 1000)) }],
  scales: { x: { time: false, range: (_, lo, hi) => [lo, hi + 1] }, y: { range: [low, high] } },
  series: [timeLabel, { paths: () => null, points: { show: false } }], hooks: { draw: [drawHeat] },
}, [times, times.map(() => low)]);

// The percentile plot: each step to the right means ten times fewer calls.
const points = (report.percentiles || []).filter(p => p.at < 100);
const percent = x => +(100 - 100 / 10 ** x).toFixed(Math.max(0, Math.round(x) - 1)) + '%';
chart('percentiles', 240, {
  axes: [{ stroke: '#5b6778', grid, ticks, splits: (_, __, lo, hi) => [...Array(Math.floor(hi) + 1).keys()], values: (_, v) => v.map(percent) }, { stroke: '#5b6778', grid, ticks, size: 64, values: (_, v) => v.map(ms) }],
  scales: { x: { time: false }, y: { range: (_, lo, hi) => [0, hi * 1.1 || 1] } },
  series: [{ label: 'of the calls', value: (_, v) => v == null ? '–' : (100 - 100 / 10 ** v).toPrecision(4) + '%' }, line('took at most', colours[0], ms, { fill: '#0072b222' })],
}, [points.map(p => -Math.log10(1 - p.at / 100)), points.map(p => p.ms)]);

// Load by node: areas on top of each other. The sum of all nodes is drawn first, and the smaller sums cover it.
const names = [...new Set(rows.flatMap(r => Object.keys(r.nodes || {})))].sort();
const upTo = i => rows.map(r => names.slice(0, i + 1).reduce((sum, n) => sum + ((r.nodes || {})[n] || 0), 0));
const order = names.map((_, i) => i).reverse();
chart('nodes', 240, {
  timed: true, axes: [timeAxis, { stroke: '#5b6778', grid, ticks, size: 64, values: (_, v) => v.map(count) }],
  scales: { x: { time: false }, y: { range: (_, lo, hi) => [0, Math.max(hi * 1.1, 1)] } },
  series: [timeLabel, ...order.map(i => ({ label: names[i], stroke: colours[i % colours.length], fill: colours[i % colours.length], width: 1, points: { show: false },
    value: (_, __, ___, at) => at == null ? '–' : count((rows[at].nodes || {})[names[i]] || 0) }))],
}, [times, ...order.map(upTo)]);

chart('bytes', 180, {
  timed: true, padding: aligned, axes: [timeAxis, { stroke: '#5b6778', grid, ticks, size: 64, values: (_, v) => v.map(bytes) }],
  scales: { x: { time: false }, y: fromZero },
  series: [timeLabel, line('received', colours[0], bytes, { fill: '#0072b222' }), line('sent', colours[1], bytes)],
  hooks: { draw: [drawFaults] },
}, [times, rows.map(r => r.bytes_received), rows.map(r => r.bytes_sent)]);

const sums = document.getElementById('sums');
[['players', count(report.players)], ['nodes', report.nodes], ['calls', count(report.calls)], ['calls a second', count(report.calls_per_second)], ['p50', ms(report.answer.p50_ms)], ['p99', ms(report.answer.p99_ms)],
  [`slowest, at ${clock(report.longest_answer_t)}`, ms(report.answer.max_ms)], ['failed calls', count(report.errors)], ['received', bytes(report.bytes_received)],
  ...(report.scenario === 'show' ? [['treated unfairly', count(report.wronged)], ['excused', count(report.excused || 0)]] : [])].forEach(([name, value]) => {
  const div = node('div', '', sums);
  node('dt', name, div);
  node('dd', value, div);
});

if (report.events) {
  document.getElementById('events').hidden = false;
  const refusals = e => Object.entries(e.codes).filter(([code]) => code !== 'ok').sort().map(([code, n]) => `${code} ${count(n)}`).join(', ');
  table(document.querySelector('#events table'), [['event', 'count', 'failed', 'p50', 'p90', 'p99', 'slowest', 'sent', 'received', 'other outcomes than ok'],
    ...report.events.map(e => [`${e.kind} ${e.name}`, count(e.count), count(e.failed), ...['p50_ms', 'p90_ms', 'p99_ms', 'max_ms'].map(key => ms(e.latency.count ? e.latency[key] : null)),
      bytes(e.payload_bytes_sent), bytes(e.payload_bytes_received), refusals(e) || '–'])]);
}
if (report.checks) {
  document.getElementById('checks').hidden = false;
  table(document.querySelector('#checks table'), [['check', 'passed', 'failed', 'unknown'], ...report.checks.map(c => [c.name, count(c.passed), count(c.failed), count(c.unknown)])]);
}
if (marks.length) {
  document.getElementById('faults').hidden = false;
  table(document.querySelector('#faults table'), [['fault', 'at', 'players', 'waited: half of them at most', '99 of 100', 'longest'],
    ...marks.map(m => [m.fault, clock(m.t), m.measured_players ? count(m.players) : 'not measured', ...(m.players ? [ms(m.unserved.p50_ms), ms(m.unserved.p99_ms), ms(m.unserved.max_ms)] : ['–', '–', '–'])])]);
}
if (report.stoppages) {
  document.getElementById('stoppages').hidden = false;
  table(document.querySelector('#stoppages table'), [['question', 'stoppage time', 'took longer by'], ...report.stoppages.map(s => [s.q, ms(s.stoppage_ms), ms(s.longer_ms)])]);
}
if (report.not_judged) {
  document.getElementById('skipped').hidden = false;
  table(document.querySelector('#skipped table'), [['check', 'cases'], ...Object.entries(report.not_judged).map(([name, n]) => [name, count(n)])]);
}
const findings = [...(report.violations || []).map(v => `${v.kind}: ${count(v.count)}\n${v.examples.join('\n')}`), ...(report.exceeded || [])];
if (findings.length) {
  document.getElementById('findings').hidden = false;
  findings.forEach(f => node('li', f, document.querySelector('#findings ul')));
}
table(document.querySelector('#outcomes table'), [['code', 'calls'], ...Object.entries(report.codes || {}).sort().map(([code, n]) => [code, count(n)])]);
