"""Import and export reach every database from the address of any shard."""

import pytest

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from e2e.migration.contents import contents, raw
from e2e.migration.migrating import fill, port_of, run
from e2e.splits import all_data, split
from e2e.test_backup import balsadb, succeed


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
            assert done.returncode == 0, done.stderr
            assert "Database 2 has keys here and none in the source" in done.stdout
            clerk.execute("FLUSHDB")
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
