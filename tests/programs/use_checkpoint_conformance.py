"""LangGraph's conformance suite for checkpointers, on the one for Redis."""

from langgraph.checkpoint.conformance import checkpointer_test, validate
from langgraph.checkpoint.redis.aio import AsyncRedisSaver

from programs.place import URL

OF_THE_CHECKPOINTER = {
    # It leaves an empty namespace out of its query.
    *("test_list_by_namespace", "test_list_multiple_namespaces", "test_prune_keep_latest_across_namespaces"),
    # It ignores `before` unless the id is a ULID.
    *("test_list_before", "test_list_limit_plus_before"),
    # It raises ValueError.
    *("test_list_metadata_custom_keys", "test_prune_empty_list_noop"),
}
"""The tests that langgraph-checkpoint-redis 0.5.2 fails, whatever the server answers."""


@checkpointer_test(name="AsyncRedisSaver")
async def checkpointer():
    async with AsyncRedisSaver.from_conn_string(URL) as saver:
        await saver.asetup()
        yield saver


async def main():
    results = (await validate(checkpointer)).results.values()
    failures = [failure for result in results for failure in result.failures]
    print(f"{sum(result.tests_passed for result in results)} passed, {len(failures)} failed")
    assert not [failure for failure in failures if failure.partition(":")[0] not in OF_THE_CHECKPOINTER]
    assert any(result.tests_passed for result in results)
