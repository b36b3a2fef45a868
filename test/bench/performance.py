#!/usr/bin/env -S python3 -B
"""performance: measures gamed next to C, Erlang, Redis and PostgreSQL, and writes the pages about that.

  performance.py --gamed bin/gamed --faulty bin/faulty --docs docs       13 minutes; writes performance.md, its chart, and dispatch.md
  performance.py ... --full                                              25 minutes; more runs
  performance.py ... --only job,duels,arena,dispatch,connections,nodes,profile,crowd     prints these parts

Exit: 0 fine, 2 usage, 3 no valid figure.
"""
import argparse
import html
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import time
import urllib.request
from types import SimpleNamespace

import deposit
import duel
import idle
import kit
import show

KB = 1024
# The main job: measurement, name of its figure, description, unit.
JOB = [
    (show.floor, 'question', 'a question of a show ÷ C with the same sockets and one copy', '×'),
    (show.floor, 'login', 'login, join and nickname ÷ the same', '×'),
    (show.counts, 'system_calls', 'system calls for a question', ''),
    (show.counts, 'question_messages', 'messages between nodes for a question', ''),
    (show.watchers, 'watcher_messages', 'the same for a player who only watches', ''),
    (show.counts, 'login_messages', 'the same for login, join and nickname', ''),
    (show.files, 'files', 'one of ten questions with `--data-dir` ÷ without, both with one copy', '×'),
    (show.files, 'file_bytes', 'written to files for a question, by the owner and one copy', 'KB'),
    (show.copies, 'copies', 'such a question with two copies, the default with `--data-dir` ÷ with one', '×'),
    (show.copies, 'copies_bytes', 'written to files for it, by the owner and two copies', 'KB'),
    (show.floor, 'finale', 'the finale with its export ÷ a question', '×'),
    (show.counts, 'finale_messages', 'messages between nodes for the finale', ''),
    (show.copies, 'finale_bytes', 'written to files for it, by the owner and two copies', 'KB'),
    (show.island, 'island', 'a question with 8 branches on an island, with hub and bridge ÷ one room', '×'),
    (deposit.deposit, 'redis', 'a durable deposit ÷ Redis with fsync and a replica', '×'),
    (deposit.deposit, 'postgres', 'the same ÷ PostgreSQL with a synchronous standby', '×'),
    (show.counts, 'join_heap', 'live heap after a join, with the copy', 'KB'),
    (show.counts, 'question_heap', 'more for each question', 'KB'),
    (idle.member, 'member', 'RSS for a member of a large chat, on WebSocket', 'KB'),
]

# What is measured: mode, description, Erlang servers to compare with.
MODES = [
    ('echo1', 'echo through a player\'s entity, 1 call outstanding', ['erl_1to1', 'erl_ntom']),
    ('echo16', 'the same, 16 outstanding', ['erl_1to1', 'erl_ntom']),
    ('routed1', 'routed from node to node and back, 1 outstanding', ['erl_routed']),
    ('routed16', 'the same, 16 outstanding', ['erl_routed']),
    ('fan1000', 'a push to 1,000 members of a room, per delivery', ['erl_fan']),
    ('fanws', 'to 5,000 on WebSocket', []),
    ('fan9000', 'to 9,000', ['erl_fan']),
]
IDLE = ('memory of an idle player who is logged in', ['erl_1to1', 'erl_hib'])
DISPATCH = ['single', 'sharded', 'per-player']
BOTH = ','.join(map(str, sorted({kit.SERVER_CPU, kit.LG_CPU})))
OPEN_RATE = 5000  # calls per second when they are sent at a fixed rate
BY_HAND = '<!-- What follows is written by hand; make bench keeps it. -->'


def say(text):
    print(text, file=sys.stderr, flush=True)


def serve(fleet, cmd, name, seed, *flags, both=False):
    """One node: (process, ports)."""
    port, mesh, gossip, admin = kit.free_ports(4)
    cmd = [*cmd, 'serve', '--node', name, '--listen', '127.0.0.1:%d' % port, '--mesh', '127.0.0.1:%d' % mesh,
           '--gossip', '127.0.0.1:%d' % gossip, '--admin', '127.0.0.1:%d' % admin, '--store', 'mem', '--rate-limit', 'off',
           '--insecure', '--log-level', 'error', *flags, *(['--join', '127.0.0.1:%d' % seed] if seed else [])]
    p = fleet.spawn((['taskset', '-c', BOTH] if both else []) + cmd, kit.SERVER_CPU)
    kit.wait_for('/readyz of node %s to say 200' % name, kit.Admin(admin).ready, fleet, [p])
    return p, port, gossip, admin


def load(fleet, server, *opts, rounds=1):
    l = kit.Load(fleet, server, '-s', 64, '-w', .7, '-rounds', rounds, *opts)
    l.go()
    return l.result(rounds)[-1]


def rss_kb(procs):
    return idle.rss_kb(SimpleNamespace(procs=procs))


def measure_job(gamed, rows, runs):
    """Yields (row, its figures in its unit). A measurement that fails, or lacks a tool, gives no figure."""
    results = {}
    for row in rows:
        measurement, name, _, unit = row
        if measurement not in results:
            results[measurement] = []
            for _ in range(runs):
                try:
                    kit.guard(300)
                    results[measurement].append(measurement(gamed))
                    say('%s %s' % (measurement.__name__, results[measurement][-1]))
                except kit.Failed as e:
                    say('%s FAILED: %s' % (measurement.__name__, e))
        yield row, [r[name] / (KB if unit == 'KB' else 1) for r in results[measurement] if r.get(name) is not None]


# ---- the parts; each gives Markdown ----
def job(a):
    out = ['| | gamed |', '|---|---|']
    for (_, _, words, unit), each in measure_job(a.gamed, JOB, 3 if a.full else 1):
        unit = ' KB' if unit == 'KB' else ''
        got = '**%.3g%s**' % (statistics.median(each), unit) if each else 'no valid figure'
        out.append('| %s | %s |' % (words, got))
    return out


def duels(a):
    def one(mode, server):
        args = SimpleNamespace(gamed=a.gamed, config=kit.HERE + '/gamed.json', server=server, rounds=a.rounds, seconds=a.seconds)
        try:
            rows = duel.measure(mode, args)
        except kit.Failed as e:
            say('%s %s: %s' % (mode, server, e))
            return None
        r = [x['cpu_pm'] / c['cpu_pm'] for c, x in rows]
        say('%s %s %.2f' % (mode, server, statistics.median(r)))
        return dict(ratio=statistics.median(r), low=min(r), high=max(r), c=statistics.median(c['cpu_pm'] for c, _ in rows),
                    x=statistics.median(x['cpu_pm'] for _, x in rows))

    def memory(server):
        idle.ROUNDS = 3 if a.full else 1
        args = SimpleNamespace(gamed=a.gamed, config=kit.HERE + '/gamed.json', server=server)
        try:
            return statistics.median(idle.measure(idle.PLAYERS, args)['bytes'] for _ in range(idle.ROUNDS))
        except kit.Failed as e:
            say('idle %s: %s' % (server, e))
            return None

    names = dict(erl_1to1='a process each', erl_ntom='n processes for m', erl_routed='distribution', erl_fan='pg', erl_hib='hibernating')

    def erlang(servers, measure, show):
        if not servers:
            return ''
        if not a.erlang:
            return 'not installed here'
        got = [(s, measure(s)) for s in servers]
        return '; '.join('%s %s' % (names[s], show(v)) for s, v in got if v is not None) or 'no valid figure'

    out = ['| | gamed | lowest–highest round | Erlang | CPU-s per million messages: gamed, C |', '|---|---|---|---|---|']
    bars = []
    for mode, words, servers in MODES:
        g = one(mode, 'gamed')
        if g:
            bars.append((words, g['ratio']))
        e = erlang(servers if a.full else servers[-1:], lambda s: one(mode, s), lambda v: '%.2f' % v['ratio'])
        mine = ('**%.2f**' % g['ratio'], '%.2f–%.2f' % (g['low'], g['high'])) if g else ('no valid figure', '')
        cpu = '%.2f, %.2f' % (g['x'], g['c']) if g else ''
        out.append('| %s (`%s`) | %s | %s | %s | %s |' % (words, mode, *mine, e, cpu))
    words, servers = IDLE
    kb = lambda v: '%.1f KB' % (v / 1024)
    g = memory('gamed')
    e = erlang(servers if a.full else servers[:1], memory, kb)
    out.append('| %s (`idle`) | **%s** | | %s (socket only) | |' % (words, kb(g) if g else 'no valid figure', e))
    if a.docs and bars:
        draw_chart(os.path.join(a.docs, 'images', 'performance.svg'), bars)
        out = ['![CPU time for a message, as a ratio to a C server](../images/performance.svg)', '', *out]
    return out


def draw_chart(path, bars):
    """Writes an SVG with a bar for each (label, ratio), and a line at 1."""
    left, top, row = 390, 56, 30
    scale = 330 / max(1, *(ratio for _, ratio in bars))
    bottom = top + row * len(bars)
    shapes = ['<rect width="100%" height="100%" fill="white"/>',
              '<text x="16" y="26" font-weight="bold">CPU time for a message, as a ratio to a bare C server. Less is better.</text>']
    for i, (label, ratio) in enumerate(bars):
        y = top + row * i
        shapes += ['<text x="%d" y="%d" text-anchor="end">%s</text>' % (left - 10, y + 15, html.escape(label)),
                   '<rect x="%d" y="%d" width="%d" height="20" fill="#3b6fd4"/>' % (left, y, ratio * scale),
                   '<text x="%d" y="%d">%.2f</text>' % (left + max(ratio, 1) * scale + 6, y + 15, ratio)]
    shapes += ['<path d="M%d %dV%d" stroke="black" stroke-dasharray="4"/>' % (left + scale, top - 4, bottom),
               '<text x="%d" y="%d" text-anchor="middle">C</text>' % (left + scale, top - 8)]
    with open(path, 'w') as f:
        f.write('<svg xmlns="http://www.w3.org/2000/svg" width="780" height="%d" font-family="sans-serif" font-size="13">\n%s\n</svg>\n'
                % (bottom + 10, '\n'.join(shapes)))


def arena(a):
    r = subprocess.run(['go', 'test', '-tags', 'integration', './test/faults', '-run', '^$', '-bench', 'Arena', '-benchtime', '200x'], cwd=kit.HERE + '/../..',
                       capture_output=True, text=True, preexec_fn=lambda: os.sched_setaffinity(0, {kit.SERVER_CPU, kit.LG_CPU}))
    rows = re.findall(r'nodes=(\d+)/players=(\d+).*\s(\S+) bytes/tick\s+(\S+) cores\s+(\S+) ticks/s', r.stdout)
    if r.returncode or not rows:
        raise kit.Failed('BenchmarkArena: ' + (r.stdout + r.stderr)[-300:])
    return ['| nodes | players | bytes of a tick for a client | cores of all nodes | ticks a second |', '|---|---|---|---|---|',
            *('| %d | %d | %.0f | %.2f | %.1f |' % tuple(map(float, row)) for row in rows)]


def dispatch(a):
    out = ['| `--dispatch` | calls/s, 16 outstanding | CPU-s per million | open loop, %s calls/s: p50, p99 | RSS with 1,000 players at work |' % format(OPEN_RATE, ','),
           '|---|---|---|---|---|']
    fault = ['| `--dispatch` | fault | p50 | p99 | longest | players of 200 who waited over 100 ms | calls that failed |', '|---|---|---|---|---|---|---|']
    for how in DISPATCH:
        with kit.Fleet() as fleet:
            p, port, _, _ = serve(fleet, [a.faulty], 'a', None, '--dispatch', how, both=True)
            server = kit.Server(port, [p], 'gamed')
            closed = load(fleet, server, '-n', 1000, '-k', 16, '-d', a.seconds)
            opened = load(fleet, server, '-n', 1000, '-r', OPEN_RATE, '-d', a.seconds)
            a.other.append(closed['other'])
            out.append('| %s | %s | %.2f | %s, %s | %.0f MB |' % (how, count(closed['mps']), closed['cpu_pm'], ms(opened['p50']), ms(opened['p99']), rss_kb([p]) / 1024))
            for event, words in (('none', 'none'), ('block', 'one player\'s handler blocks for 1 s'), ('panic', 'one player\'s handler crashes 5 times a second')):
                r = subprocess.run([a.faulty, 'probe', '127.0.0.1:%d' % port, event], capture_output=True, text=True, timeout=30)
                if r.returncode:
                    raise kit.Failed('faulty probe %s: %s' % (event, r.stderr.strip()))
                v = json.loads(r.stdout)
                say('%s %s %s' % (how, event, v))
                fault.append('| %s | %s | %.1f ms | %.1f ms | %.0f ms | %d | %d |' % (how, words, v['p50_ms'], v['p99_ms'], v['max_ms'], v['hit'], v['failed']))
    return out + ['', '%d others call `echo:` 20 times a second each, for 2.5 s; a call that is told `busy` is made again by the client:' % 200, ''] + fault


def connections(a):
    out = ['| connections | calls/s, 1 outstanding each | CPU-s per million | open loop, %s calls/s: p50, p99 | RSS, per connection |' % format(OPEN_RATE, ','), '|---|---|---|---|---|']
    # With more open calls the one worker exceeds its time budget, and sheds some.
    for n in [100, 1000, 3000, 10000] if a.full else [100, 1000, 10000]:
        with kit.Fleet() as fleet:
            p, port, _, _ = serve(fleet, [a.gamed], 'a', None, '--workers', '1')
            before, server = rss_kb([p]), kit.Server(port, [p], 'gamed')
            closed = load(fleet, server, '-n', n, '-k', 1, '-d', a.seconds, '-B', 30)
            rss = rss_kb([p])
            opened = load(fleet, server, '-n', n, '-r', OPEN_RATE, '-d', a.seconds, '-B', 60)
            a.other.append(closed['other'])
            say('%d connections %s' % (n, closed))
            out.append('| %s | %s | %.2f | %s, %s | %.0f MB, %.1f KB |' % (format(n, ','), count(closed['mps']), closed['cpu_pm'], ms(opened['p50']), ms(opened['p99']),
                                                                 rss / 1024, (rss - before) / n))
    return out


def nodes(a):
    out = ['| nodes | calls/s, 16 outstanding, all nodes on one core | CPU-s per million, all nodes | calls that cross to another node | open loop, %s calls/s: p50, p99 |' % format(OPEN_RATE, ','), '|---|---|---|---|---|']
    for n in range(1, 6) if a.full else (1, 2, 5):
        with kit.Fleet() as fleet:
            started, seed = [], None
            for i in range(n):
                started.append(serve(fleet, [a.gamed], 'abcde'[i], seed, '--workers', '1'))
                seed = started[0][2]
            adm, want = kit.Admin(started[0][3]), set('abcde'[:n])
            kit.wait_for('all nodes to own players;', lambda: set(kit.owners(adm)) == want, fleet, [s[0] for s in started])
            time.sleep(1)
            owners = kit.owners(adm)
            server = kit.Server(started[0][1], [s[0] for s in started], 'gamed')
            closed = load(fleet, server, '-n', 1000, '-k', 16, '-d', a.seconds, '-B', 90)
            opened = load(fleet, server, '-n', 1000, '-r', OPEN_RATE, '-d', a.seconds, '-B', 120)
            a.other.append(closed['other'])
            say('%d nodes %s' % (n, closed))
            out.append('| %d | %s | %.2f | %.0f %% | %s, %s |' % (n, count(closed['mps']), closed['cpu_pm'], 100 * sum(o != 'a' for o in owners) / len(owners), ms(opened['p50']), ms(opened['p99'])))
    return out


def crowd(a):
    """Ten nodes of one cluster, fifteen thousand players at each: all must be there at the end, and nobody may have been closed."""
    names, each, hold = 'abcdefghij', 15000, 20
    with kit.Fleet() as fleet:
        started, seed = [], None
        for name in names:
            started.append(serve(fleet, [a.gamed], name, seed, '--workers', '1', both=True))
            seed = started[0][2]
        procs = [s[0] for s in started]
        adm = kit.Admin(started[0][3])
        kit.wait_for('all nodes to own players;', lambda: set(kit.owners(adm)) == set(names), fleet, procs, limit=30)
        before, since, loads = rss_kb(procs), time.monotonic(), []
        for i, (p, port, _, _) in enumerate(started):
            loads.append(kit.Load(fleet, kit.Server(port, [p], 'gamed'), '-idle', '-n', each, '-prefix', 'crowd%s' % names[i], '-B', 10 + 5 * i, '-stall', 20))
            say('%d players after %.0f s' % (each * (i + 1), time.monotonic() - since))
        login = time.monotonic() - since
        time.sleep(hold)
        for p in procs + [l.p for l in loads]:
            fleet.check(p)
        open_, closed = 0, 0
        for _, _, _, admin in started:
            for line in kit.Admin(admin).get('/metrics')[1].splitlines():
                if line.startswith('gamed_listener_connections '):
                    open_ += int(float(line.split()[1]))
                if line.startswith('gamed_listener_closed_total{'):
                    closed += int(float(line.split()[1]))
        after = rss_kb(procs)
        for l in loads:
            l.go()
        for l in loads:
            l.result(0)
    if (open_, closed) != (each * len(names), 0):
        raise kit.Failed('%d connections are open and %d were closed, of %d' % (open_, closed, each * len(names)))
    return ['| connections | processes | logged in within | held for | closed meanwhile | RSS of all nodes, per player |', '|---|---|---|---|---|---|',
            '| %s | %d | %.0f s | %d s | 0 | %.1f GB, %.1f KB |' % (format(open_, ','), len(names), login, hold, after / 1e6, (after - before) / open_)]


def profile(a):
    if not shutil.which('go'):
        return ['No profile: `go` is not installed here.']
    with kit.Fleet() as fleet:
        p, port, _, admin = serve(fleet, [a.gamed], 'a', None, '--workers', '1')
        l = kit.Load(fleet, kit.Server(port, [p], 'gamed'), '-s', 64, '-n', 1000, '-k', 16, '-w', .7, '-d', a.seconds + 3)
        l.go()
        time.sleep(1)
        file = fleet.dir + '/profile'
        with urllib.request.urlopen('http://127.0.0.1:%d/debug/pprof/profile?seconds=3' % admin, timeout=20) as r, open(file, 'wb') as f:
            shutil.copyfileobj(r, f)
        l.result(1)
        r = subprocess.run(['go', 'tool', 'pprof', '-top', '-nodecount', '18', a.gamed, file], capture_output=True, text=True, timeout=120)
    if r.returncode:
        raise kit.Failed('pprof: ' + r.stderr.strip()[-300:])
    lines = r.stdout.splitlines()
    head = next(i for i, s in enumerate(lines) if s.split()[:1] == ['flat'])
    return ['```'] + [s.rstrip() for s in lines[head:]] + ['```']


def ms(us):
    return '%.2f ms' % (us / 1000) if us < 1e5 else '%.0f ms' % (us / 1000)


def count(x):
    return format(int(round(x, -2)), ',')


PARTS = [
    ('job', 'The main job', job, """CPU time, counts and memory for one player, summed over all nodes. A show has 6,000 players on four nodes, without TLS and tokens.
It has the pages, lobby, approval and export of `gamed show start`. A question includes its stages, answers, result and verdicts. For the deposits 100 clients keep three nodes busy."""),
    ('duels', 'Next to C and Erlang', duels, """CPU per message as a ratio to a C epoll server, both on one core in one run, in turns of 150 ms. The reference of the routed rows is
a *local* C echo. One worker, 1,000 players, payloads of 64 bytes, every answer checked."""),
    ('arena', 'A game in real time', arena, """One room with 600 objects ticks 20 times a second. Each player steers 20 times a second, and has a view of a tenth of the world."""),
    ('dispatch', 'One worker, n workers, a goroutine each', dispatch, """The same load under the three settings of `--dispatch`; the server may use both cores, the load generator fills one of them
besides."""),
    ('connections', 'From 100 to 10,000 connections', connections, """One node with one worker on one core."""),
    ('nodes', 'From 1 to 5 nodes', nodes, """1,000 players on the sockets of the first node, owned by all. All nodes share one core, so what grows is the cost of crossing;
more nodes on more machines add cores."""),
    ('profile', 'Where the time goes', profile, """A processor profile of the node in `echo16` for 3 s. `Syscall6` is the kernel: reads, writes and epoll. Nothing is allocated for a
call, here or routed (`TestCall_DoesNotAllocateOverSocket`)."""),
    ('crowd', '150,000 connections on one machine', crowd, """A cluster of ten processes, 15,000 players at each, most of whom are owned by another one: session, entity and the
copy are in the memory. Each has made one call."""),
]


# File, title, and the parts of each page.
PAGES = [('reference/performance.md', 'Performance', ['job', 'duels', 'arena', 'connections', 'nodes']),
         ('how-it-works/dispatch.md', 'Why n workers run m players', ['dispatch'])]


def measure_parts(a, names):
    lines = []
    for name, title, part, text in PARTS:
        if name in names:
            since = time.monotonic()
            kit.guard(900)
            lines += ['', '## ' + title, '', text, '', *part(a)]
            say('%s: %.0f s' % (name, time.monotonic() - since))
    return lines


def write_page(a, path, title, lines):
    version = subprocess.run([a.gamed, 'version'], capture_output=True, text=True).stdout.split('\n')[0]
    with open(path) as f:
        by_hand = ''.join(f.read().partition(BY_HAND)[1:])
    origin = ['`make bench%s` measured this: %s, Linux %s, %d cores, of which other work took %.1f.' % (
        ' FULL=1' if a.full else '', version, os.uname().release, os.cpu_count(), statistics.median(a.other or [0])),
        'Counts hold on other machines, and ratios roughly. Times and rates do not. [The kit](../../test/bench/README.md) says how it measures.']
    with open(path, 'w') as f:
        f.write('\n'.join(['# ' + title, '', *origin, *lines, '', by_hand]))


def main():
    ap = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    ap.add_argument('--gamed', required=True)
    ap.add_argument('--faulty', help='the binary of ./faulty')
    ap.add_argument('--full', action='store_true')
    what = ap.add_mutually_exclusive_group(required=True)
    what.add_argument('--docs', metavar='FOLDER')
    what.add_argument('--only', metavar='PART,…')
    a = ap.parse_args()
    if not a.faulty and (a.docs or 'dispatch' in (a.only or '')):
        ap.error('--faulty is needed')
    kit.own_session()
    a.rounds, a.seconds, a.other = (5, 2.5, []) if a.full else (3, 1.5, [])
    a.erlang = bool(shutil.which('erl')) and os.path.exists(kit.BIN + '/pk.beam')
    if not a.erlang:
        say('Erlang is not installed (Debian: erlang-base): its column stays empty')
    try:
        if a.only:
            print('\n'.join(measure_parts(a, a.only.split(','))))
            return 0
        for file, title, names in PAGES:
            write_page(a, os.path.join(a.docs, file), title, measure_parts(a, names))
    except kit.Failed as e:
        say('performance FAILED: %s' % e)
        return 3
    return 0


if __name__ == '__main__':
    sys.exit(main())
