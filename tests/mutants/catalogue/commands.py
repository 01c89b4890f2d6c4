"""Commands that crash or hang every node, or make nodes diverge (rules S4, S5)."""

from fuzz.sizes.campaign import SHORT_SEEDS
from mutants.catalogue.mutant import MANY_COMMANDS, fuzzed, mutant

_SPINNING_READ = (
    "kv.apply.execution:Execution._run_uncommon",
    "space.position = last  # so a following",
    "pass  #",
)

COMMANDS = (
    fuzzed(
        "PFCOUNT of full registers divides by zero",
        "S4",
        100,
        ("kv.types.hyperloglog:estimate", "if not total:", "if False:"),
    ),
    mutant(
        "a node takes commands before its cluster has a served feature level",
        "S4",
        20,
        ("replica.requests.intake:Intake._dispatch", "or not self._levels.is_served", ""),
    ),
    fuzzed("a blocking read after a transaction loops forever", "S5", 100, _SPINNING_READ),
    mutant(
        "a blocking read after a transaction hangs its node",
        "S5",
        40,
        _SPINNING_READ,
        focus=MANY_COMMANDS,
    ),
    fuzzed(
        "a new consumer counts in the size of its stream only after a restart",
        "S4",
        100,
        ("kv.types.streams:Group._add_consumer", "self._collection.size += weight(consumer)", "pass"),
    ),
    fuzzed(
        "a collection grows without counting towards the memory limit",
        "S4",
        100,
        (
            "kv.state.keyspace:Keyspace._changed",
            "if databases.counts_bytes:",
            "if databases.counts_bytes and old is not new:",
        ),
    ),
    fuzzed(
        "a copy of a shrunken collection shares its pages",
        "S4",
        SHORT_SEEDS,
        ("kv.types.btree:Tree._add", "if is_unused or not", "if not"),
        target="sizes",
    ),
    fuzzed(
        "ONCE remembers a malformed sequence number as an ack",
        "S4",
        4,
        (
            "kv.commands.sessions:run_once",
            "ack = sequence\n",
            "ack = sessions.ack = sequence; sessions.ack_word = ack_word\n",
        ),
    ),
    fuzzed(
        "a read view copies the random seed",
        "R6",
        SHORT_SEEDS,
        ("kv.apply.read_view:ReadView.__init__", "live.seeds", "__import__('copy').copy(live.seeds)"),
        target="sizes",
    ),
    fuzzed(
        "DEL holds all values at once",
        "S5",
        100,
        ("kv.state.keyspace:Keyspace.header", "self.records.peek(", "self.records.cell("),
        ("kv.state.keyspace:Keyspace.header", "header_of(cell.stored())", "cell.record()"),
    ),
    fuzzed(
        "MEMORY USAGE counts a page of large elements as any other",
        "S4",
        100,
        ("kv.commands.keys.memory:_answer", "if is_legacy:", "if True:"),
    ),
    fuzzed(
        "a script nests deeper than Python allows",
        "S4",
        100,
        ("lua.execution:Program.run", "_get_recursion_limit() + FRAMES_MAX", "_get_recursion_limit()"),
    ),
)
