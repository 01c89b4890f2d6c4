"""The dashboard's Queues view and its tree of keys, in a browser, on keys laid out as the libraries do."""

from __future__ import annotations

import base64
import contextlib
import json
import pickle
import re
import socket
import time
import zlib
from datetime import UTC, datetime

import pytest
import redis

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from e2e.browser import SOON_MS, expect, go
from e2e.test_dashboard_commands import EVIL, PASSWORD, client, enter, node

pytestmark = pytest.mark.extra

__all__ = ["client", "enter", "node"]


def celery_message(task: str, body: bytes, **headers: str) -> str:
    return json.dumps(
        {
            "body": base64.b64encode(body).decode(),
            "headers": {"task": task, "id": "an-id", **headers},
            "properties": {"body_encoding": "base64"},
        }
    )


def bind(client, queue: str, prefix: str = "") -> None:
    client.sadd(f"{prefix}_kombu.binding.{queue}", f"{queue}\x06\x16\x06\x16{queue}")


def commands_of(client) -> int:
    return client.info("stats")["total_commands_processed"]


def row_of(page, name: str):
    return page.locator("#queue-list tbody tr").filter(has=page.get_by_text(name, exact=True))


def test_the_queues_of_four_libraries_are_found_measured_and_decoded(enter, client):
    ago_ms = round(time.time() * 1000) - 600_000
    bind(client, "celery")
    client.lpush("celery", celery_message("mail.send", json.dumps([[EVIL, "Zürich\u202e"], {}]).encode()))
    client.lpush("celery", celery_message("pickled", pickle.dumps([1])), "{", '{"body": "?", "headers": 1}')
    client.lpush("celery", celery_message("bomb", zlib.compress(bytes(10**6)), compression="gzip"))
    client.lpush("celery\x06\x163", celery_message("urgent", b"[]"))
    client.sadd("rq:queues", "rq:queue:reports")
    client.rpush("rq:queue:reports", "j1", "gone")
    queued = datetime.fromtimestamp(ago_ms / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    job = {"enqueued_at": queued, "description": "report(7)", "data": zlib.compress(pickle.dumps([7]))}
    client.hset("rq:job:j1", mapping=job)
    client.zadd("dramatiq:__heartbeats__", {"worker": 1})
    client.rpush("dramatiq:videos", "m1")
    message = {"actor_name": "encode", "args": [12345678901234567890], "message_timestamp": ago_ms}
    client.hset("dramatiq:videos.msgs", "m1", json.dumps(message))
    with client.pipeline(transaction=False) as many:
        for number in range(1, 1001):
            many.hset(f"bull:a:{number}", mapping={"name": "resize", "data": '{"w":1}', "timestamp": ago_ms})
        many.lpush("bull:a:wait", *range(1, 1001)).set("bull:a:id", 1000).hset("bull:b:meta", "version", 1)
        many.xadd("bull:b:events", {"event": "drained"}).execute()

    page = enter("queues")
    for name, waiting in {"celery": "6", "reports": "2", "videos": "1", "a": "1,000", "b": "0"}.items():
        expect(row_of(page, name).locator(".waiting")).to_have_text(waiting, timeout=SOON_MS)
    for name in ("reports", "videos", "a"):
        expect(row_of(page, name).locator(".oldest")).to_have_text("10 min")
    assert client.info("commandstats")["cmdstat_scan"]["calls"] < 10  # BullMQ's jobs were skipped

    for name, link, texts in (
        (
            "celery",
            "5 waiting",
            [EVIL, "Zürich\\xe2\\x80\\xae", "It is not decoded", "not a Celery", "too big"],
        ),
        ("reports", "2 waiting", ["report(7)", "It is not decoded", "gone"]),
        ("videos", "1 waiting", ["encode", "12345678901234567890"]),
        ("a", "1,000 waiting", ["10 of 1,000", '"w": 1']),
        ("b", "1 events", ["drained"]),
    ):
        row_of(page, name).get_by_role("link", name=link).click()
        for text in texts:
            expect(page.locator("#jobs")).to_contain_text(text, timeout=SOON_MS)
    assert page.locator("img").count() == 0


def test_a_queue_of_kombu_may_have_its_separator_in_its_name(enter, client):
    bindings = {
        "mail:out": "mail:out::",
        "sms:out": "by:key::",
        "log:all": "a.*:^a\\.[^.]+$:",
        "a::b": "a::b::",
    }
    for queue, start in bindings.items():
        client.sadd("_kombu.binding.tasks", start + queue)
        client.lpush(queue, *[celery_message("send", b"[]")] * 4)
        client.lpush(f"{queue}:3", celery_message("urgent", b"[]"))
    page = enter("queues")
    expect(page.locator("#queue-list .name")).to_have_text(sorted(bindings))
    expect(page.locator("#queue-list td.waiting")).to_have_text(["5"] * 4)
    expect(page.locator("#queue-list .badge").first).to_have_text("Celery, database 0")


@pytest.mark.long
def test_a_queue_with_a_prefix_in_another_database_has_a_trend_and_costs_nothing_unseen(enter, client):
    client.select(2)
    bind(client, "celery", "shop*")
    client.lpush("shop*celery", celery_message("first", b"[]"))
    page = enter("queues")
    expect(page.locator("#queue-notes")).to_contain_text("No queue", timeout=SOON_MS)
    page.get_by_label("The key prefix").fill("shop*")
    page.keyboard.press("Enter")
    row = row_of(page, "celery")
    expect(row).to_contain_text("Celery, database 2", timeout=SOON_MS)
    client.lpush("shop*celery", *["later"] * 500)
    expect(row.locator(".trend")).to_have_text(re.compile(r"\+\d+ /s"), timeout=SOON_MS)
    expect(row.locator(".oldest")).to_have_text(re.compile(r"≥ \d+ s"), timeout=SOON_MS)
    go(page, "status")
    page.wait_for_timeout(1000)
    before = commands_of(client)
    page.wait_for_timeout(3000)
    assert commands_of(client) - before == 1


@pytest.mark.long
def test_a_user_sees_only_the_queues_that_it_may_read(node, opened, client):
    for queue in ("mine", "theirs"):
        bind(client, queue)
        client.lpush(queue, celery_message(f"task-of-{queue}", b"[]"))
    client.execute_command("ACL", "SETUSER", "ada", "on", ">pass", "+@read", "~mine*", "~_kombu.*")
    page = opened(node)
    go(page, "queues//0/theirs")
    page.get_by_label("User").fill("ada")
    page.get_by_label("Password").fill("pass")
    page.keyboard.press("Enter")
    expect(row_of(page, "mine").locator(".waiting")).to_have_text("1", timeout=SOON_MS)
    expect(row_of(page, "theirs")).to_contain_text("NOPERM")
    expect(page.locator("#jobs")).to_contain_text("NOPERM")
    assert "task-of-theirs" not in page.content()


@pytest.mark.long
def test_the_views_of_a_confined_user_look_only_into_its_databases(node, opened, client):
    bind(client, "theirs")
    client.execute_command("ACL", "SETUSER", "ada", "reset", "on", ">pass", "+@all", "~*", "db=2")
    page = opened(node)
    go(page, "queues")
    page.get_by_label("User").fill("ada")
    page.get_by_label("Password").fill("pass")
    page.keyboard.press("Enter")
    expect(page.locator("#queue-notes")).to_contain_text("No queue", timeout=SOON_MS)
    assert "NOPERM" not in page.locator("#queues").inner_text()
    go(page, "indexes")
    expect(page.locator("#indexes")).to_contain_text("There is no search index", timeout=SOON_MS)


COUNT_COMPRESSED_BYTES = """() => {
  const Real = DecompressionStream;
  window.compressed = 0;
  window.DecompressionStream = function (format) {
    const counter = new TransformStream({transform(piece, next) {
      window.compressed += piece.length;
      next.enqueue(piece);
    }});
    return {writable: counter.writable, readable: counter.readable.pipeThrough(new Real(format))};
  };
}"""


@pytest.mark.long
def test_only_the_beginning_of_a_huge_compressed_job_is_decompressed(enter, client):
    compressor = zlib.compressobj()
    huge = b"".join(compressor.compress(bytes(10**6)) for _ in range(50)) + compressor.flush()
    numbers = " ".join(map(str, range(20_000))).encode()
    client.sadd("rq:queues", "rq:queue:reports")
    client.rpush("rq:queue:reports", "j1")
    client.hset("rq:job:j1", "data", huge)
    page = enter("queues")
    page.evaluate(COUNT_COMPRESSED_BYTES)
    row_of(page, "reports").get_by_role("link").click()
    expect(page.locator("#jobs")).to_contain_text("too big", timeout=SOON_MS)
    assert 0 < page.evaluate("window.compressed") < len(huge) / 4
    client.hset("rq:job:j1", "data", zlib.compress(numbers))
    page.get_by_role("button", name="Reload").click()
    expect(page.locator("#jobs")).to_contain_text("1998 1999 2000", timeout=SOON_MS)


def test_a_failed_job_of_rq_shows_why(enter, client):
    def result(id: str, **fields: bytes) -> None:
        client.xadd(f"rq:results:{id}", {"type": 2, **fields})

    def packed(text: str) -> bytes:
        return base64.b64encode(zlib.compress(text.encode()))

    ids = ["new", "old", "long", "damaged", "no-stream", "stopped"]
    client.sadd("rq:queues", "rq:queue:reports")
    client.zadd("rq:failed:reports", {id: -place for place, id in enumerate(ids)})
    result("new", exc_string=packed("an earlier attempt"))
    result("new", exc_string=packed(f"Traceback\nKeyError: 'Zürich' {EVIL}"))
    client.hset("rq:job:old", "exc_info", zlib.compress(b"ValueError: of RQ 1.11"))
    result("long", exc_string=packed("  File tasks.py\n" * 2_000 + "RecursionError: too deep"))
    result("damaged", exc_string=b"not base64!")
    client.set("rq:results:no-stream", "a string")
    result("stopped")
    page = enter("queues")
    row_of(page, "reports").get_by_role("link", name="6 failed").click()
    jobs = page.locator("#jobs details")
    expect(jobs).to_have_count(len(ids), timeout=SOON_MS)
    reasons = f"KeyError: 'Zürich' {EVIL}", "of RQ 1.11", "RecursionError: too deep", "not base64!"
    for place, reason in enumerate(reasons):
        expect(jobs.nth(place)).to_contain_text(reason)
    expect(page.locator("#jobs dt", has_text="Failed because")).to_have_count(len(reasons))


@pytest.mark.long
def test_a_malformed_job_does_not_hide_the_others(enter, client):
    bind(client, "celery")
    nested = '[{"1":' * 50_000 + "1" + "}]" * 50_000
    client.lpush("celery", f'{{"body": "", "headers": {{"task": {nested}}}}}', celery_message("mail", b"[]"))
    client.sadd("rq:queues", "rq:queue:reports")
    client.rpush("rq:queue:reports", "j1", "j2")
    client.set("rq:job:j1", "not a hash")
    client.hset("rq:job:j2", "description", "report(7)")
    client.hset("bull:b:meta", "version", 1)
    client.xadd("bull:b:events", {"event": "drained"})
    client.xadd("bull:b:events", dict.fromkeys(range(100_000), "x"))
    page = enter("queues")
    for name, text in {"celery": "mail", "reports": "report(7)", "b": "drained"}.items():
        row_of(page, name).get_by_role("link").click()
        expect(page.locator("#jobs summary").last).to_contain_text(text, timeout=SOON_MS)
        expect(page.locator("#jobs summary")).to_have_count(2)


@pytest.mark.long
def test_a_queue_has_an_age_again_once_its_big_job_is_gone(enter, client):
    client.zadd("dramatiq:__heartbeats__", {"worker": 1})
    message = {"message_timestamp": round(time.time() * 1000) - 600_000}
    client.hset("dramatiq:videos.msgs", "big", json.dumps(message | {"args": ["x" * 300_000]}))
    client.hset("dramatiq:videos.msgs", "small", json.dumps(message))
    client.rpush("dramatiq:videos", "big")
    row = row_of(enter("queues"), "videos")
    expect(row.locator(".oldest")).to_have_text("unknown", timeout=SOON_MS)
    client.lpop("dramatiq:videos")
    expect(row.locator(".waiting")).to_have_text("0", timeout=SOON_MS)
    client.rpush("dramatiq:videos", "small")
    expect(row.locator(".oldest")).to_have_text(re.compile(r"1\d min"), timeout=SOON_MS)


@pytest.mark.long
def test_the_queues_view_says_when_its_node_has_too_many_clients(opened):
    with LocalCluster(nodes=1, settings={"max-clients": 8}) as cluster, contextlib.ExitStack() as stack:
        cluster.wait_ready()
        host, port = cluster.servers[0].split(":")
        client = stack.enter_context(redis.Redis(host, int(port)))
        bind(client, "first")
        bind(client, "second")
        page = opened(cluster.nodes[1])
        go(page, "queues")
        expect(page.locator("#queue-list td.waiting")).to_have_text(["0", "0"], timeout=SOON_MS)
        deadline = time.monotonic() + SOON_MS / 1000
        while "max number of clients" not in page.locator("#queue-problem").inner_text():
            assert time.monotonic() < deadline
            stack.enter_context(socket.create_connection((host, int(port))))
            page.wait_for_timeout(100)
        expect(page.locator("#queue-list td.waiting")).to_have_text(["0", "0"])


@pytest.mark.long
def test_the_queues_view_goes_on_after_a_truncated_response(enter, client):
    bind(client, "celery")
    page = enter("queues")
    waiting = row_of(page, "celery").locator(".waiting")
    expect(waiting).to_have_text("0", timeout=SOON_MS)
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(SOON_MS / 1000)

        def truncate(route) -> None:
            route.continue_(url=f"http://127.0.0.1:{server.getsockname()[1]}/")
            with server.accept()[0] as connection:
                connection.recv(65536)
                connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n:0")
                connection.shutdown(socket.SHUT_WR)
                connection.settimeout(SOON_MS / 1000)
                while connection.recv(65536):
                    pass

        with page.expect_event("requestfailed", timeout=SOON_MS):
            page.route("**/commands", truncate, times=1)
    client.lpush("celery", "a job")
    expect(waiting).to_have_text("1", timeout=SOON_MS)


@pytest.mark.long
def test_the_longest_keys_are_listed(enter, client):
    client.mset({bytes([number]).ljust(65_536, b"\x01"): "x" for number in b"abc"})
    page = enter("keys")
    expect(page.locator("#said")).to_have_text("3 keys.", timeout=SOON_MS)
    expect(page.locator("#found tbody td:nth-child(2)")).to_have_text(["string"] * 3)


@pytest.mark.long
def test_keys_with_a_prefix_are_one_row_and_are_not_all_read(enter, client):
    sessions = ":1:django.contrib.sessions."
    client.mset({f"{sessions}cache{number:05}": "x" for number in range(3000)})
    client.mset(dict.fromkeys(["user:1:name", "user:1:mail", "user:1:age", "user:2:name", "zebra"], "x"))
    before = commands_of(client)
    page = enter("keys")
    rows = page.locator("#found tbody tr")
    expect(rows).to_contain_text([f"{sessions}200+ keys", "user:4 keys", "zebrastring"], timeout=SOON_MS)
    assert commands_of(client) - before < 10
    page.get_by_role("button", name="user:").click()
    page.get_by_role("button", name="1:", exact=True).click()
    page.get_by_role("link", name="user:1:mail").click()
    page.get_by_role("button", name="Delete").click()
    expect(page.locator("#found a")).to_have_text(["1:age", "1:name", "2:name", "zebra"], timeout=SOON_MS)
    page.get_by_label("Keys that begin with").fill("*:name")
    page.keyboard.press("Enter")
    while True:  # a search pauses after 1.5 s
        expect(page.locator("#said")).not_to_have_text("Looking…")
        if not page.locator("#more").is_visible():
            break
        page.locator("#more").click()
    expect(page.locator("#found a")).to_have_text(["user:1:name", "user:2:name"], timeout=SOON_MS)


@pytest.mark.long
def test_a_slow_answer_shows_as_loading_and_a_slow_command_without_its_once(node, enter, client):
    client.config_set("slowlog-log-slower-than", 0)
    with BlockingClerk([node.client_address], password=PASSWORD) as clerk:
        clerk.put("by-a-clerk", "x")
    client.config_set("slowlog-log-slower-than", 10_000)
    page, held = enter("cluster"), []
    page.route("**/commands", lambda route: held.append(route))
    go(page, "activity")
    expect(page.locator("#loading")).to_be_visible(timeout=SOON_MS)
    expect(page.locator("#slow")).to_have_text("Loading…")
    for route in held:
        route.continue_()
    expect(page.locator("#slow")).to_contain_text("by-a-clerk", timeout=SOON_MS)
    expect(page.locator("#slow")).not_to_contain_text("ONCE")
    expect(page.locator("#loading")).to_be_hidden()
