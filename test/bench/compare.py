#!/usr/bin/env -S python3 -B
"""compare: what a build of gamed costs, as a ratio to its predecessor.

  compare.py --gamed ./gamed --predecessor ./gamed-old                  all measurements, once: ten minutes
  compare.py show echo16 --runs 3 --gamed ./gamed --predecessor ./old   the median of three runs of two of them

Both builds run at the same time or take short turns, so the machine's other work hits them alike. Give the same binary twice to see the noise.
Exit: 0 fine, 1 a ratio is over its limit, 2 usage, 3 no valid figure.
"""
import argparse
import collections
import statistics
import sys
from types import SimpleNamespace

import deposit
import duel
import idle
import kit
import show

LIMIT = 1.1
# A finale lasts for a few seconds, into which a compaction may fall. The heap of a question is the difference of two much larger figures.
WIDER_LIMITS = {'finale, CPU': 1.3, 'finale, written': 1.3, 'question, live heap': 1.3}
PHASES = ['login', 'question', 'finale']


def compare_shows(new, old, figures, **options):
    """figures names, for each key of show.play's costs, its description and its phases."""
    ours, theirs = (dict(zip(PHASES, costs)) for costs in show.together(dict(options, gamed=new), dict(options, gamed=old)))
    return {'%s, %s' % (phase, words): ours[phase][key] / theirs[phase][key]
            for key, (words, phases) in figures.items() for phase in phases if theirs[phase][key] is not None}


def show_with_files(new, old):
    return compare_shows(new, old, dict(cpu=('CPU', PHASES), written=('written', PHASES[1:])), questions=10, with_files=True)


def counts(new, old):
    """System calls are left out on a machine that cannot count them."""
    return compare_shows(new, old, dict(heap=('live heap', PHASES[:2]), calls=('system calls', ['question'])), questions=4, with_counts=True)


def island(new, old):
    return compare_shows(new, old, dict(cpu=('CPU on an island', ['question'])), questions=6, with_hub=True, topic=show.LEAD)


def deposits(new, old):
    with kit.Fleet() as fleet:
        ours, theirs = (deposit.Clients(deposit.Gamed(fleet, binary)).warm_up() for binary in (new, old))
        return {'deposit, CPU': statistics.median(ours.turn() / theirs.turn() for _ in range(deposit.ROUNDS))}


def settings(gamed):
    return SimpleNamespace(gamed=gamed, config=kit.HERE + '/gamed.json', server='gamed', rounds=5, seconds=2.5)


def duel_in(mode):
    def measure(new, old):
        rows = duel.measure(mode, settings(new), reference=settings(old))
        return {mode + ', CPU': statistics.median(ours['cpu_pm'] / theirs['cpu_pm'] for theirs, ours in rows)}
    return measure


def memory(new, old):
    def idle_player(gamed):
        return statistics.median(idle.measure(idle.PLAYERS, settings(gamed))['bytes'] for _ in range(idle.ROUNDS))
    return {'idle player, RSS': idle_player(new) / idle_player(old), 'member, RSS': idle.member(new)['member'] / idle.member(old)['member']}


MEASUREMENTS = dict(show=show_with_files, counts=counts, island=island, deposit=deposits, **{mode: duel_in(mode) for mode in duel.MODES},
                    memory=memory)


def main():
    ap = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    ap.add_argument('names', nargs='*', metavar='NAME', help=', '.join(MEASUREMENTS))
    ap.add_argument('--gamed', required=True, metavar='PATH')
    ap.add_argument('--predecessor', required=True, metavar='PATH')
    ap.add_argument('--runs', type=int, default=1)
    args = ap.parse_args()
    if args.runs < 1:
        ap.error('--runs must be at least 1')
    if unknown := set(args.names) - set(MEASUREMENTS):
        ap.error('there is no measurement %s; use: %s' % (min(unknown), ', '.join(MEASUREMENTS)))

    kit.own_session()
    ratios, failures = collections.defaultdict(list), 0
    for run in range(1, args.runs + 1):
        for name in args.names or MEASUREMENTS:
            print('run %d of %d: %s' % (run, args.runs, name), file=sys.stderr, flush=True)
            try:
                kit.guard(300)
                for figure, ratio in MEASUREMENTS[name](args.gamed, args.predecessor).items():
                    ratios[figure].append(ratio)
            except kit.Failed as e:
                failures += 1
                print('%s FAILED: %s' % (name, e), flush=True)

    misses = 0
    for figure, each in ratios.items():
        median, limit = statistics.median(each), WIDER_LIMITS.get(figure, LIMIT)
        misses += median > limit
        print('%-28s %.2f, limit %.2f  (%s)%s' % (figure, median, limit, ' '.join('%.2f' % r for r in each), '  MISSED' * (median > limit)))
    return 1 if misses else 3 if failures else 0


if __name__ == '__main__':
    sys.exit(main())
