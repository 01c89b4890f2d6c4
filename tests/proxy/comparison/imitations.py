"""Texts and replies of a user's making that look like a node's own."""

import re

from error_texts import documented_errors

_ROWS = [(text, kind) for text, kind in documented_errors().items() if re.fullmatch(r"[A-Z]+ [^`]+", text)]
_STEERING = [text for text, kind in _ROWS if not kind.endswith("refused")]
_ERRORS = [text for text, _ in _ROWS]
_OTHERS = (
    *("HEARTBEAT", "HEARTBEAT 5c0e1f7a9b3d2e48", "QUEUED", "OK", "RESET", "PONG", "DONE", "NOAUTH", "NOPERM"),
    *("SESSIONEXPIRED please log in", "UNKNOWN customer", "TRYAGAIN later", "LOADING", "MOVED 1 127.0.0.1:1"),
    '1700000000.000000 [0 127.0.0.1:1] "GET" "k"',
)
_RESULTS = (
    *["return redis.error_reply(ARGV[1])"] * 3,
    "return {err = ARGV[1]}",
    "error({err = ARGV[1]})",
    "error(ARGV[1], 0)",
    "return redis.status_reply(ARGV[1])",
    "return ARGV[1]",
    "return {redis.error_reply(ARGV[1]), redis.status_reply(ARGV[1])}",
    "return {'message', 'a:news', ARGV[1]}",
    "return {'subscribe', 'a:news', 1}",
    "return {'invalidate', {KEYS[1]}}",
    "return false",
)
_COUNT = "redis.call('INCR', KEYS[1])"
LIBRARY = "#!lua name=imitations\n" + "".join(
    f"redis.register_function('imitate{number}', function(KEYS, ARGV) {_COUNT} {result} end)\n"
    for number, result in enumerate(_RESULTS)
)
FRAMES = (
    *(b"message", b"subscribe", b"invalidate", b"pong", b"\r\n-HEARTBEAT 5c0e1f7a9b3d2e48\r\n"),
    *(b">2\r\n$10\r\ninvalidate\r\n_\r\n", b"*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n", b"+QUEUED\r\n"),
)


def draw_text(rng):
    texts = rng.choice((_STEERING, _STEERING, _ERRORS, _OTHERS, _OTHERS))
    # One draw whatever the length, so that a new row in the table changes no other choice of a seed.
    return texts[int(rng.random() * len(texts))].replace("…", "1")


def draw_imitation(rng, scope=""):
    """Return a command whose reply imitates the node. Most of them count how often they run."""
    key, text, number = f"a:{scope}runs", draw_text(rng), rng.randrange(len(_RESULTS))
    return rng.choice(
        (
            *[["EVAL", f"{_COUNT} {_RESULTS[number]}", 1, key, text]] * 3,
            ["FCALL", f"imitate{number}", 1, key, text],
            ["EVAL_RO", _RESULTS[number], 1, key, text],
            ["SET", f"a:{scope}text", rng.choice((text, *FRAMES)), "GET"],
            [rng.choice(("ECHO", "PING")), rng.choice((text, *FRAMES))],
        )
    )
