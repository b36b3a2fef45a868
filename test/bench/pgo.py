#!/usr/bin/env -S python3 -B
"""pgo: records the processor profile with which `make build` optimizes gamed.

  pgo.py --gamed bin/gamed --out cmd/gamed/cpu.pgo

Run it after changes to the hot path. An old profile does no harm; it only helps less.
"""
import argparse
import shutil
import subprocess
import urllib.request

import duel
import kit

SECONDS = 5


def record(mode, args, folder):
    """Profiles the nodes of one mode, one after the other, and returns the files."""
    kind, n, k, _, opts = duel.MODES[mode]
    with kit.Fleet() as fleet:
        server = kit.start(fleet, 'gamed', kind, n, args)
        load = kit.Load(fleet, server, '-s', 64, '-n', n, '-k', k, '-w', .5, '-d', SECONDS * len(server.admins), *opts)
        load.go()
        url = 'http://127.0.0.1:%d/debug/pprof/profile?seconds=%d'
        files = [urllib.request.urlretrieve(url % (port, SECONDS), '%s/%s-%d' % (folder, mode, port))[0] for port in server.admins]
        load.result(1)
    print(mode, 'recorded', flush=True)
    return files


def main():
    ap = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    ap.add_argument('--out', required=True, metavar='FILE')
    kit.add_arguments(ap)
    args = ap.parse_args()
    kit.own_session()
    kit.guard(180)
    with kit.Fleet() as work:
        args.gamed = shutil.copy(args.gamed, work.dir)  # a profile contains the path of its binary
        files = [f for mode in ('echo1', 'echo16', 'routed16', 'fan1000') for f in record(mode, args, work.dir)]
        subprocess.run(['go', 'tool', 'pprof', '-proto', '-output', args.out, *files], check=True)


if __name__ == '__main__':
    main()
