"""What the tests of import and export share."""

import signal
import subprocess
import sys
from contextlib import contextmanager

from balsadb.client.tools.contact import Contact
from balsadb.migration.live import importing
from balsadb.migration.live.login import Login
from balsadb.migration.live.source import Source
from balsadb.migration.live.standstill import position_of
from balsadb.migration.selection import EVERYTHING
from balsadb.migration.target import Target
from kit.waiting import wait_until

PATIENCE_SECONDS = 120.0


def fill(client, size):
    """Write a key of each type with so many elements, and texts that are none."""
    names = [f"größe {number}" for number in range(size)]
    client.set("text", "x" * size, ex=86_400)
    client.set(b"\xff\x00", b"\x00\xff")
    client.rpush("list", *names)
    client.sadd("set", *names)
    client.hset("hash", mapping=dict.fromkeys(names, "v"))
    client.zadd("scores", {name: number / 7 for number, name in enumerate(names)})
    pipeline = client.pipeline()
    for name in names:
        pipeline.xadd("stream", {"name": name})
    pipeline.execute()
    client.xgroup_create("stream", "group", 0)
    client.xreadgroup("group", "reader", {"stream": ">"}, count=size // 2)


def wait_for_a_count(client):
    """Wait out the time after a server's last save or its start, in which its count proves nothing."""
    wait_until(lambda: position_of(client.info()).changes is not None, PATIENCE_SECONDS)


def port_of(client):
    return client.connection_pool.connection_kwargs["port"]


def url_of(client):
    return f"redis://127.0.0.1:{port_of(client)}"


def command(cluster, old, *flags):
    """Return what a user types."""
    return [sys.executable, "-m", "balsadb", "import", url_of(old), "--servers", cluster.servers[0], *flags]


def run(cluster, old, *flags):
    words = command(cluster, old, *flags)
    return subprocess.run(words, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)


def ends(cluster, url, selection=EVERYTHING):
    target = Target(Contact(cluster.servers[0]), PATIENCE_SECONDS)
    return Source(Login.of(url), PATIENCE_SECONDS), target, selection


def import_(cluster, url, resume=False, selection=EVERYTHING):
    """Import in this process, in which a test may have changed limits."""
    return importing.import_(*ends(cluster, url, selection), resume, False)


def url_without(client, *permissions):
    """Return the URL for a user who may do all but something."""
    client.execute_command(
        "ACL", "SETUSER", "few", "reset", "on", ">secret", "+@all", "~*", "&*", *permissions
    )
    return f"redis://few:secret@127.0.0.1:{port_of(client)}"


@contextmanager
def following(cluster, old):
    """Have an import in step with the Redis, and end it by Ctrl-C."""
    with subprocess.Popen(command(cluster, old, "--follow"), stdout=subprocess.PIPE, text=True) as process:
        try:
            while not process.stdout.readline().startswith("In step"):
                assert process.poll() is None
            yield process
            process.send_signal(signal.SIGINT)
            assert "are the same" in process.communicate(timeout=PATIENCE_SECONDS)[0]
        finally:
            process.kill()  # a failure would wait for its end for ever
    assert process.returncode == 0
