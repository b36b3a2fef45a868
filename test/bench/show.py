#!/usr/bin/env -S python3 -B
"""show: what one player of a quiz show costs four nodes.

  show.py floor files copies counts watchers island --gamed ./gamed

floor     CPU next to cshow.c, which plays the same show at the same time
files     CPU with data directories next to the same show without them, and the bytes that go to files; both have one copy
copies    CPU with data directories and two copies, which is their default, next to one copy, and the bytes that go to files
counts    messages between nodes, live heap, and system calls (those need perf, and the right to use tracepoints)
watchers  messages between nodes when nearly all players are out
island    CPU with 8 branches on an island, its hub and its bridge, next to one room, and by how many ms the last result comes later

The show is that of `gamed show start --auto-close=false`, and the players make the calls of its page. The finale includes the export.
A question is everything from its push to the next one: the answers, the count, the result and the verdicts. The CPU time of idle nodes is
subtracted. Their messages and system calls are not.
"""
import argparse
import collections
import concurrent.futures
import json
import random
import re
import select
import shutil
import signal
import statistics
import subprocess
import sys
import time

import kit
import wire

NODES, PLAYERS, LOGINS_PER_S = 4, 6000, 1000
OPEN_S, PAUSE_S, PATIENCE_S = 6.0, 1.5, 20
TOPIC, LEAD = 'trivia:bench', 'trivia:bench..8'
ASK, REVEAL, READ = 33, 34, 35  # orders to cshow
RULES = dict(title='Friday quiz', prize=1_000_000, manual=True, pages=True, lobby=True, filter=True, approval=True, export=True, read=.1, grace=.3)
ENTRY = [('join', {}), ('nick', dict(nick='Otter'))]  # the calls of the page before the first question
QUESTION = dict(text='Which of these planets takes the longest to turn once on its axis?', choices=['Venus', 'Mars', 'Saturn'], answer=0,
                seconds=OPEN_S)


class Audience:
    """The players' sockets. It counts what they receive, and fails if a call is refused."""

    def __init__(self, topic):
        self.topics = collections.defaultdict(lambda: topic)  # by socket
        self.poller, self.sockets, self.unread, self.last_call = select.epoll(), {}, {}, {}
        self.got, self.retries = collections.Counter(), collections.deque()
        self.refs, self.entry_calls = collections.Counter(), collections.defaultdict(lambda: iter(ENTRY))  # by socket

    def login(self, port, name):
        s = wire.dial(port)
        self.sockets[s.fileno()] = s
        self.poller.register(s, select.EPOLLIN)
        s.send(wire.hello(name))

    def call(self, fd, event, payload):
        self.refs[fd] += 1
        self.last_call[fd] = wire.call(self.refs[fd], self.topics[fd], event, **payload)
        self.sockets[fd].send(self.last_call[fd])

    def continue_entry(self, fd):
        if step := next(self.entry_calls[fd], None):
            self.call(fd, *step)

    def receive(self, fd, body):
        kind = body[1]
        if kind == wire.WELCOME and self.topics[fd] == LEAD:
            self.call(fd, 'branch', {})
        elif kind == wire.WELCOME:
            self.continue_entry(fd)
        elif kind == wire.REPLY and self.topics[fd] == LEAD and (branch := re.search(rb'%b\.\d' % LEAD.encode(), body)):
            self.topics[fd] = branch[0].decode()
            self.continue_entry(fd)
        elif kind == wire.PING:
            self.sockets[fd].send(wire.framed(bytes([body[0], wire.PONG]) + body[2:]))
        elif kind == wire.PUSH:
            is_of_room = body[2:3] != wire.msgpack('')
            self.got.update(event for event in ('question', 'result', 'winners') if is_of_room and wire.msgpack(event) in body[:32])
        elif kind == wire.REPLY and body[3:6] == wire.OK:
            self.got['ok'] += 1
            self.continue_entry(fd)
        elif kind == wire.REPLY and b'retry_ms' in body:
            self.retries.append((time.monotonic() + .2, fd))
        else:
            raise kit.Failed('a player got %r' % body)

    def listen(self, seconds):
        for fd, _ in self.poller.poll(max(seconds, 0)):
            data = self.sockets[fd].recv(1 << 16) or kit.die('a node closed the socket of a player')
            bodies, self.unread[fd] = wire.split(self.unread.get(fd, b'') + data)
            for body in bodies:
                self.receive(fd, body)
        while self.retries and self.retries[0][0] < time.monotonic():
            _, fd = self.retries.popleft()
            self.sockets[fd].send(self.last_call[fd])

    def wait_until(self, moment):
        while (left := moment - time.monotonic()) > 0:
            self.listen(min(left, .05))

    def expect(self, what, count):
        end = time.monotonic() + PATIENCE_S
        while self.got[what] < count:
            if time.monotonic() > end:
                raise kit.Failed('the players got "%s" %d times, not %d' % (what, self.got[what], count))
            self.listen(.05)

    def spread(self, items, seconds):
        """Yields the items at random moments, as people would act."""
        begin = time.monotonic()
        for offset, item in sorted((random.uniform(0, seconds), item) for item in items):
            self.wait_until(begin + offset)
            yield item


class Host:
    """Leads a show on gamed. Each call has a connection of its own, so that no heartbeat is needed."""

    def __init__(self, port, topic, audience):
        self.port, self.topic, self.audience = port, topic, audience

    def call(self, event, **payload):
        frames = [wire.HELLO, dict(v=1, name='host')], [wire.CALL, 1, self.topic, event, payload]
        end = time.monotonic() + PATIENCE_S
        while True:
            with wire.dial(self.port) as s, s.makefile() as lines:
                s.settimeout(PATIENCE_S)
                s.sendall(''.join(json.dumps(frame) + '\n' for frame in frames).encode())
                status, reply = next((frame[2:4] for frame in map(json.loads, lines) if frame[0] == wire.REPLY), ('closed', {}))
            if status == 'ok':
                return reply
            if status not in ('busy', 'unavailable', 'conflict') or time.monotonic() > end:  # conflict: the phase has not come yet
                raise kit.Failed('%s: the host got %s %r' % (event, status, reply))
            self.audience.wait_until(time.monotonic() + .2)

    def play_finale(self):
        self.call('next')
        self.call('approve')
        self.audience.expect('winners', PLAYERS)
        rows, cursor = -1, {}  # the first line is the header
        while cursor is not None:
            page = self.call('export', **cursor)
            rows, cursor = rows + page['csv'].count('\n'), page.get('next')
        if rows != PLAYERS:
            raise kit.Failed('the export has %d rows, not %d' % (rows, PLAYERS))
        self.audience.wait_until(time.monotonic() + .7)  # for the files


class Meter:
    """Reads the totals of all nodes."""

    def __init__(self, server, with_heap):
        self.server, self.with_heap, self.admins = server, with_heap, [kit.Admin(port) for port in server.admins]

    def read(self):
        pids = [p.pid for p in self.server.procs]
        total = collections.Counter(seconds=time.monotonic(), cpu=kit.cpu_seconds(pids), written=kit.written_bytes(pids))
        for admin in self.admins:
            for _ in range(2 if self.with_heap else 0):  # pools survive one collection
                admin.get('/debug/pprof/heap?gc=1')
            for line in admin.get('/metrics')[1].splitlines():
                if line.startswith('gamed_mesh_frames_total') and 'direction="out"' in line:
                    total['messages'] += float(line.split()[-1])
                elif line.startswith('go_memstats_heap_alloc_bytes '):
                    total['heap'] += float(line.split()[-1])
        return total


class SystemCalls:
    """Counts the system calls of a server from now on."""

    def __init__(self, fleet, server):
        cmd = ['perf', 'stat', '-x', ';', '-e', 'raw_syscalls:sys_enter', '-p', server.pids]
        self.perf = fleet.spawn(cmd, None, stderr=subprocess.PIPE, text=True) if shutil.which('perf') else None

    def stop(self):
        """The count, or None if this machine cannot tell."""
        if self.perf:
            self.perf.send_signal(signal.SIGINT)
            for line in self.perf.stderr:
                if line.split(';')[0].isdigit():
                    return int(line.split(';')[0])
        return None


def start_floor(fleet):
    ports = kit.free_ports(NODES)
    procs = [fleet.spawn([kit.BIN + '/cshow', str(port), str(ports[i - 1])], None) for i, port in enumerate(ports)]
    for port, p in zip(ports, procs):
        kit.wait_port(port, fleet, p)
    return kit.Cluster(ports, procs, [])


def start_hub(fleet, gamed, island):
    """Starts a hub and a bridge. Their processes count as the island's from now on."""
    hub = kit.start_cluster(fleet, gamed, 3, False, '--cluster', 'hub')
    addresses = ['--hub-addr=127.0.0.1:%d' % hub.ports[0], '--addr=127.0.0.1:%d' % island.ports[0]]
    island.procs += [*hub.procs, fleet.spawn([gamed, 'bridge', LEAD, *addresses], None)]
    return hub


def play(gamed, begin, questions=3, with_files=False, with_hub=False, topic=TOPIC, with_counts=False, answering=PLAYERS, flags=()):
    """Plays a show on gamed, or on the floor if that is None. Returns what a player costs in (login and entry, a question, the finale)."""
    wire.allow_many_sockets()
    with kit.Fleet() as fleet:
        server = kit.start_cluster(fleet, gamed, NODES, with_files, *flags) if gamed else start_floor(fleet)
        hub = start_hub(fleet, gamed, server) if with_hub else None
        audience, meter = Audience(topic), Meter(server, with_counts)
        audience.wait_until(max(begin, time.monotonic() + 1))
        before = meter.read()
        time.sleep(2)
        empty = meter.read()
        idle_cores = (empty['cpu'] - before['cpu']) / (empty['seconds'] - before['seconds'])

        def cost(first, last, times):
            used = {key: last[key] - first[key] for key in last}
            used['cpu'] -= idle_cores * used['seconds']
            return {key: v / times / PLAYERS for key, v in used.items()}

        host = Host((hub if topic == LEAD else server).ports[0], topic, audience) if gamed else None
        if host:  # only an elimination has watchers
            host.call('open', questions=[QUESTION] * questions, kind='points' if answering == PLAYERS else 'elimination', **RULES)
        for i in audience.spread(range(PLAYERS), PLAYERS / LOGINS_PER_S):
            audience.login(server.ports[i % NODES], 'fan%d' % i)
        audience.expect('ok', len(ENTRY) * PLAYERS)
        audience.wait_until(time.monotonic() + .7)  # for the files
        joined = meter.read()

        floors = [] if gamed else [wire.dial(port) for port in server.ports]

        def order_floor(kind):
            for s in floors:
                s.send(wire.framed(wire.msgpack([kind])))

        audience.wait_until(time.monotonic() + 1)
        first, measured, delays = meter.read(), questions, []
        calls = SystemCalls(fleet, server) if with_counts else None
        audience.wait_until(time.monotonic() + .3)
        for q in range(1, questions + 1):
            if host:
                host.call('next' if q > 1 else 'start')
            order_floor(READ)
            audience.wait_until(time.monotonic() + .2)
            order_floor(ASK)
            audience.expect('question', (q - 1) * PLAYERS + 1)
            asked = time.monotonic()
            audience.wait_until(asked + 1)
            for fd in audience.spread(list(audience.sockets)[:answering], OPEN_S - 2):
                audience.call(fd, 'answer', dict(q=q, choice=0, took_ms=int(1000 * (time.monotonic() - asked))))
            audience.wait_until(asked + OPEN_S)
            order_floor(REVEAL)
            audience.expect('result', (q - 1) * PLAYERS + 1)
            revealed = time.monotonic()
            audience.expect('result', q * PLAYERS)
            delays.append(time.monotonic() - asked - OPEN_S)
            audience.wait_until(revealed + PAUSE_S)
            if q == 1 and answering < PLAYERS:  # the silent players are watchers only from now on
                first, measured = meter.read(), questions - 1
        audience.expect('ok', len(ENTRY) * PLAYERS + questions * answering)
        count = calls and calls.stop()
        played = meter.read()
        question = dict(cost(first, played, measured), calls=count and count / questions / PLAYERS, delay=statistics.median(delays))
        if host:
            host.play_finale()
        return cost(empty, joined, 1), question, cost(played, meter.read(), 1)


def together(*shows):
    """Plays shows at the same time, so that the machine's other work hits all alike."""
    with concurrent.futures.ProcessPoolExecutor(len(shows), initializer=kit.die_with_parent, initargs=[signal.SIGKILL]) as pool:
        begin = time.monotonic() + 5
        return [job.result() for job in [pool.submit(play, begin=begin, **show) for show in shows]]


def floor(gamed):
    (login, question, finale), (c_login, c_question, _) = together(dict(gamed=gamed), dict(gamed=None))
    return dict(question=question['cpu'] / c_question['cpu'], login=login['cpu'] / c_login['cpu'], finale=finale['cpu'] / question['cpu'])


def files(gamed):
    """So many questions that Pebble writes tables and compacts them, as it would in a real show."""
    show = dict(gamed=gamed, questions=10, flags=['--copies=1'])
    (_, without, _), (_, question, _) = together(show, dict(show, with_files=True))
    return dict(files=question['cpu'] / without['cpu'], file_bytes=question['written'] - without['written'])


def copies(gamed):
    show = dict(gamed=gamed, questions=10, with_files=True)
    (_, one, _), (_, two, finale) = together(dict(show, flags=['--copies=1']), show)
    return dict(copies=two['cpu'] / one['cpu'], copies_bytes=two['written'], finale_bytes=finale['written'])


def counts(gamed):
    (login, question, finale), = together(dict(gamed=gamed, questions=4, with_counts=True))
    return dict(system_calls=question['calls'], question_messages=question['messages'], login_messages=login['messages'],
                join_heap=login['heap'], question_heap=question['heap'], finale_messages=finale['messages'])


def watchers(gamed):
    (_, question, _), = together(dict(gamed=gamed, answering=PLAYERS // 50))
    return dict(watcher_messages=question['messages'])


def island(gamed):
    """The one room has an idle hub and bridge too. They cost a fifth of a question, so an error in subtracting them would hide the rest."""
    (_, room, _), (_, tree, _) = together(*(dict(gamed=gamed, questions=6, with_hub=True, topic=topic) for topic in (TOPIC, LEAD)))
    return dict(island=tree['cpu'] / room['cpu'], island_delay=1000 * (tree['delay'] - room['delay']))


if __name__ == '__main__':
    ap = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    sys.exit(kit.print_figures(ap, [floor, files, copies, counts, watchers, island]))
