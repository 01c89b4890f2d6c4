"""Import and export reach every database from the address of any shard."""

import pytest

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from e2e.migration.contents import contents, raw
from e2e.migration.migrating import fill, following, port_of, run
from e2e.splits import all_data, split
from e2e.test_backup import balsadb, succeed
from spreads import spread_over


@pytest.mark.long
def test_data_goes_into_shards_and_out_of_them_unchanged(old, tmp_path):
    for database in 0, 1, 3:
        with raw(port_of(old), database) as client:
            fill(client, 200 + database)
    old.function_load("#!lua name=l\nredis.register_function('f', function() return 7 end)")
    expected = contents(port_of(old))
    with LocalCluster(1) as home:
        cache, other = split(home, "cache", 1), split(home, "other", 2)
        with BlockingClerk(home.servers, db=2) as clerk:
            clerk.put("only", "here")
            done = run(cache, old)
            assert "database 2 has keys here and none in the source" in done.stderr
            clerk.execute("FLUSHDB")
        done = run(cache, old)
        assert done.returncode == 0, done.stderr
        assert all_data(home, cache, other) == expected

        refused = balsadb("import", f"redis://{home.servers[0]}", "--servers", home.servers[0])
        assert (refused.returncode, "the source is a BalsaDB with shards" in refused.stderr) == (1, True)
        succeed("export", tmp_path / "all.rdb", "--servers", other.servers[0])
        for database in 0, 1, 3:
            with BlockingClerk(home.servers, db=database) as clerk:
                clerk.execute("FLUSHDB")
                clerk.execute("FUNCTION", "FLUSH")
        assert all_data(home, cache, other) == {}
        succeed("import", tmp_path / "all.rdb", "--servers", cache.servers[0])
        assert all_data(home, cache, other) == expected


@pytest.mark.long
@pytest.mark.parametrize("divides", [False, True])
def test_keys_that_went_from_a_spread_database_are_copied_again(old, divides):
    keys = [f"key {number}" for number in range(100)]
    for key in keys:
        old.set(key, "1", ex=86_400)
    with LocalCluster(1) as home:
        spread_over(home, 0, 2, divides)
        with BlockingClerk(home.servers) as clerk:
            with following(home, old):
                for key in keys[:10]:
                    clerk.execute("DEL", key)
            assert clerk.execute("DBSIZE") == len(keys)
