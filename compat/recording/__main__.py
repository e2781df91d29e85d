"""``python -m compat.recording``: record the answers of Redis 8.12 again, for ``make test``.

python -m compat.recording                    the corpus, the specs, and the recorded sequences
python -m compat.recording --explore 3000     choose anew, among these and 3000 random sequences

Set PYREDIS_REFERENCE to a redis-server of the recorded release, or of a newer one.
A sequence on which pyredis differs from Redis is printed. If it is new, it is left out.
Otherwise the recording stays as it is, and the exit status is 1.

The recording has about 1,400 sequences, without the help texts, which belong to Redis' authors.
``make test`` replays a quarter, and ``pytest tests/compat/test_recording.py`` all. Exploring keeps
the sequences that cover the most code. Record again after a change of the corpus, of Redis'
version, or of the requests that reset and inspect the servers. A new command needs no recording.
"""

import argparse
import sys

from compat.recording import reach


def main() -> int:
    """Run the command-line interface and return the exit status."""
    parser = argparse.ArgumentParser("python -m compat.recording", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--explore", type=int, metavar="COUNT", help="how many random sequences")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    if options.explore is not None:
        reach.install()
    # These import the product.
    from compat.environments import REFERENCE_VARIABLE, reference_release
    from compat.recording import cases, tape
    from pyredis.tools.console import exit_on_signals

    exit_on_signals()
    old = tape.load()["chosen"]
    if not reference_release().has(old[0].release):
        parser.error(f"set {REFERENCE_VARIABLE} to a redis-server {old[0].release} or newer")
    chosen = known = [each.case for each in old]
    if options.explore is not None:
        chosen = cases.explore(known, options.explore, options.seed)
    fixed = list(cases.fixed())
    tapes = {"fixed": list(tape.record(fixed)), "chosen": list(tape.record(chosen))}
    recorded = [each.case for each in tapes["chosen"]]
    if len(tapes["fixed"]) < len(fixed) or any(
        case not in recorded and case in known for case in chosen
    ):
        return 1
    tape.save(tapes)
    print(f"{tape.FILE} is written: {tape.FILE.stat().st_size:,} bytes")
    return 0


if __name__ == "__main__":
    sys.exit(main())
