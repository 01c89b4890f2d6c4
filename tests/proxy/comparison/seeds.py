"""Plays the same clients to a node and through the proxy, and compares their replies and the final data.

A seed determines the users, the clients and their commands, and with moves the traps that are set. Which
bytes a trap hits depends on timing, so a failure may need several runs of its seed. `permitted.py` lists
what may differ.

    make fuzz TARGET=proxy SECONDS=1800
    make fuzz TARGET=proxy SEED=17 INPUTS=1
"""

from typing import NamedTuple

from proxy.comparison.client import Difference, Undecided
from proxy.comparison.play import Play
from proxy.comparison.scenarios import blocking, data, endings, logins, messages, transactions

SCENARIOS = {
    data.commands: 10,
    data.without_keys: 5,
    data.inline: 0.5,
    data.imitations: 6,
    data.crowd: 6,
    data.slow_reader: 1,
    data.suppressed_replies: 2,
    data.own_session: 1,
    data.refused: 0.5,
    transactions.transaction: 6,
    transactions.watch: 6,
    transactions.interrupted: 1,
    logins.settings: 6,
    logins.reset: 2,
    logins.failed_login: 0.4,
    logins.password_change: 1,
    logins.permission_change: 1,
    logins.removal: 0.7,
    blocking.waiters: 4,
    blocking.stream_tail: 3,
    blocking.unblock: 0.7,
    messages.subscribe: 3,
    messages.publish: 2,
    messages.dropped_subscriber: 0.5,
    messages.tracking: 2,
    messages.redirect: 0.7,
    messages.monitor: 0.5,
    endings.half_close: 2,
    endings.goodbye: 1,
    endings.disconnect: 1,
    endings.kill: 1,
}
"""Each with its weight."""
SCENARIOS_PER_SEED = 40
LONG_WAIT_SEEDS = 100
"""One of so many seeds has a scenario that sleeps."""
ATTEMPTS = 3
"""A stall of the machine makes the proxy move. The seed is played again if that explains its failure."""
SHOWN_STEPS = 80


class Result(NamedTuple):
    commands: int
    cuts: int
    is_cut_short: bool
    """True if difference 9 has ended the seed."""
    failure: str | None
    fits_move: bool = False


def run_seed(rigs, seed):
    """Odd seeds have moves. In every other pair of seeds, `default` has a password."""
    rig = rigs.get(has_password=seed % 4 >= 2)
    for _ in range(ATTEMPTS):
        stalls = rig.stalls.count
        result = _attempt(rig, seed)
        if not result.fits_move or rig.stalls.count == stalls:
            break
        print("the machine has stalled, and", *result.failure.splitlines()[-3:], sep="\n", flush=True)
    return result


def _attempt(rig, seed):
    play, cuts, failure = Play(rig, seed, moves=seed % 2 == 1), rig.relay.cuts, None
    is_cut_short = False
    fits_move = False
    try:
        play.begin()
        scenarios = play.rng.choices([*SCENARIOS], [*SCENARIOS.values()], k=SCENARIOS_PER_SEED)
        for scenario in scenarios + [blocking.long_wait] * (seed % LONG_WAIT_SEEDS == 0):
            play.note(None, f"--- {scenario.__name__}")
            scenario(play)
            play.compare_pushes()
            play.thin_out()
            play.disturb()
        play.end()
    except Undecided:
        is_cut_short = True
    except Difference as difference:
        failure = _describe(seed, play, difference)
        fits_move = difference.fits_move
    finally:
        play.close()
    return Result(play.commands, rig.relay.cuts - cuts, is_cut_short, failure, fits_move)


def _describe(seed, play, difference):
    """Show the steps of the client that has seen a difference, and those of all in the last scenario."""
    client = difference.client
    last = max(at for at, (who, text) in enumerate(play.steps) if who is None and text.startswith("---"))
    earlier = [
        (who, text) for who, text in play.steps[:last] if who is client or (who is None and text[0] != "-")
    ]
    lines = [f"{who.name + ': ' if who else ''}{text}" for who, text in earlier + play.steps[last:]]
    return "\n".join(
        [
            f"seed {seed}, {'with' if play.moves else 'without'} moves",
            *[f"{user.name}: {user.rules}" for user in play.users],
            "steps (> sends, + in the same write, <- the node's reply, <= its push):",
            *[f"  {line}" for line in lines[-SHOWN_STEPS:]],
            f"seed {seed} differs{f' for {client.name} ({client.user})' if client else ''} in {difference}",
        ]
    )
