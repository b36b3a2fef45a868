#!/usr/bin/env -S python3 -B
"""deposit: CPU for a write that is on two disks before it is acknowledged, next to Redis and PostgreSQL.

  deposit.py deposit --gamed ./gamed

100 clients each add 1 to their own account, one call at a time, and check the new balance. The servers take turns of a second.
gamed       three nodes with data directories; the bank's deposit
Redis       a primary and a replica, both with appendfsync always; HINCRBY, then WAIT for the replica
PostgreSQL  a primary and a synchronous standby; a prepared UPDATE
A peer that is not installed gets no figure. Only gamed also keeps the answer, so that a call can be sent again safely.
"""
import argparse
import glob
import os
import select
import shutil
import signal
import statistics
import subprocess
import sys
import time

import kit
import wire

CLIENTS, ROUNDS, TURN_S = 100, 5, 1
WARM_CALLS = 150 * CLIENTS  # a session keeps 128 answers; from then on each call also deletes one


class Gamed:
    """Like the other servers, it has: pids(), connect(client), request(client, n), and is_complete(data, n), which checks the balance n."""

    def __init__(self, fleet, binary):
        self.cluster = kit.start_cluster(fleet, binary, 3, True, '--rate-limit', 'off', '--heartbeat', '5m')

    def pids(self):
        return [p.pid for p in self.cluster.procs]

    def connect(self, client):
        s = wire.dial(self.cluster.ports[client % 3])
        s.send(wire.hello('saver%d' % client))
        s.recv(1 << 16)
        return s

    def request(self, _, n):
        return wire.call(n, 'bank:', 'deposit', amount=1)

    def is_complete(self, data, n):
        bodies, _ = wire.split(data)
        return bool(bodies) and checked(wire.OK in data and data.endswith(n.to_bytes((n.bit_length() + 7) // 8, 'big')), data)


class Redis:
    def __init__(self, fleet):
        self.port, replica = kit.free_ports(2)
        self.procs = []
        for port, role in (self.port, []), (replica, ['--replicaof', '127.0.0.1', str(self.port)]):
            os.mkdir(folder := '%s/redis%d' % (fleet.dir, port))
            self.procs.append(fleet.spawn(['redis-server', '--port', str(port), '--bind', '127.0.0.1', '--dir', folder, '--save', '',
                                           '--appendonly', 'yes', '--appendfsync', 'always', '--repl-diskless-sync-delay', '0', *role], None))
            kit.wait_port(port, fleet, self.procs[-1])

    def pids(self):
        return [p.pid for p in self.procs]

    def connect(self, _):
        return wire.dial(self.port)

    def request(self, client, _):
        return b'HINCRBY saver%d balance 1\r\nWAIT 1 0\r\n' % client

    def is_complete(self, data, n):
        return data.count(b'\n') == 2 and checked(data == b':%d\r\n:1\r\n' % n, data)


class Postgres:
    FOLDER = max(glob.glob('/usr/lib/postgresql/*/bin'), default=None)
    READY = b'Z\0\0\0\5I'

    def __init__(self, fleet):
        self.fleet, self.procs = fleet, []
        self.user = dict(cwd='/', user='nobody' if os.getuid() == 0 else None)  # it refuses to run as root
        os.chmod(fleet.dir, 0o711)
        os.mkdir(home := fleet.dir + '/postgres', 0o700)
        if self.user['user']:
            shutil.chown(home, self.user['user'])
        self.port, standby = kit.free_ports(2)
        address = ['-h', '127.0.0.1', '-p', str(self.port), '-U', 'bench']
        self.run('initdb', '--auth', 'trust', '--no-sync', '-U', 'bench', home + '/primary')
        self.serve(home + '/primary', self.port)
        self.run('psql', *address, 'postgres', '-c', 'SET synchronous_commit = off; CREATE TABLE accounts (id int PRIMARY KEY, balance bigint);'
                 'INSERT INTO accounts SELECT generate_series(0, 9999), 0; ANALYZE accounts')
        self.run('pg_basebackup', *address, '--checkpoint', 'fast', '--no-sync', '--write-recovery-conf', '-D', home + '/standby')
        self.serve(home + '/standby', standby)

    def run(self, tool, *args):
        p = self.fleet.spawn(['%s/%s' % (self.FOLDER, tool), *args], None, **self.user)
        if p.wait():
            self.fleet.check(p)

    def serve(self, folder, port):
        p = self.fleet.spawn([self.FOLDER + '/postgres', '-D', folder, '-h', '127.0.0.1', '-p', str(port), '-k', '', '-N', str(CLIENTS + 20),
                              '-c', 'synchronous_standby_names=*'], None, **self.user)
        p.last_signal = signal.SIGQUIT  # so that it ends its children, and frees its shared memory
        self.procs.append(p)
        kit.wait_for('PostgreSQL', lambda: subprocess.call([self.FOLDER + '/pg_isready', '-qh', '127.0.0.1', '-p', str(port)]) == 0, self.fleet, [p])

    def pids(self):
        parents = [p.pid for p in self.procs]
        return parents + list(map(int, subprocess.check_output(['pgrep', '-P', ','.join(map(str, parents))]).split()))

    def connect(self, _):
        s = wire.dial(self.port)
        for message in (self.message(b'', b'\0\3\0\0user\0bench\0database\0postgres\0'),
                        self.message(b'Q', b'PREPARE pay AS UPDATE accounts SET balance = balance + 1 WHERE id = $1 RETURNING balance')):
            s.send(message)
            data = b''
            while not data.endswith(self.READY):
                data += s.recv(1 << 16) or kit.die('PostgreSQL said: %r' % data)
        return s

    @staticmethod
    def message(kind, body):
        return kind + (len(body) + 5).to_bytes(4, 'big') + body + b'\0'

    def request(self, client, _):
        return self.message(b'Q', b'EXECUTE pay(%d)' % client)

    def is_complete(self, data, n):
        return data.endswith(self.READY) and checked(b'%dC\0\0\0\rUPDATE 1' % n in data, data)


def checked(is_right, data):
    return is_right or kit.die('a wrong answer: %r' % data)


class Clients:
    def __init__(self, server):
        self.server, self.poller, self.balances = server, select.epoll(), [0] * CLIENTS
        self.sockets = [server.connect(client) for client in range(CLIENTS)]
        self.by_fd = {s.fileno(): client for client, s in enumerate(self.sockets)}
        for s in self.sockets:
            self.poller.register(s, select.EPOLLIN)

    def warm_up(self):
        while sum(self.balances) < WARM_CALLS:
            self.turn()
        return self

    def turn(self):
        """Deposits as fast as the server answers, and returns its CPU time for each call."""
        pids, unread = self.server.pids(), {}

        def deposit(client):
            self.balances[client] += 1
            unread[client] = b''
            self.sockets[client].send(self.server.request(client, self.balances[client]))

        cpu, calls, end = kit.cpu_seconds(pids), sum(self.balances), time.monotonic() + TURN_S
        for client in range(CLIENTS):
            deposit(client)
        while unread:
            for fd, _ in self.poller.poll(10) or kit.die('no answer for 10 s'):
                client = self.by_fd[fd]
                unread[client] += self.sockets[client].recv(4096) or kit.die('a server closed a socket')
                if self.server.is_complete(unread[client], self.balances[client]):
                    del unread[client]
                    if time.monotonic() < end:
                        deposit(client)
        return (kit.cpu_seconds(pids) - cpu) / (sum(self.balances) - calls)


def deposit(gamed):
    with kit.Fleet() as fleet:
        ours, peers = Clients(Gamed(fleet, gamed)), {}
        if shutil.which('redis-server'):
            peers['redis'] = Clients(Redis(fleet))
        if Postgres.FOLDER:
            peers['postgres'] = Clients(Postgres(fleet))
        for clients in ours, *peers.values():
            clients.warm_up()
        rounds = [(ours.turn(), {name: clients.turn() for name, clients in peers.items()}) for _ in range(ROUNDS)]
        return {name: statistics.median(cpu / theirs[name] for cpu, theirs in rounds) for name in peers}


if __name__ == '__main__':
    ap = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    sys.exit(kit.print_figures(ap, [deposit]))
