"""The suites: their versions, what they need, and which of their tests want only a Redis or a cluster.

Tests of Sentinel, TLS, other modules, Unix sockets and other stores are excluded, as are pydocket's CLI and
cron tests, and the tests of Redis Cluster outside redis-py's. django-redis runs with its default settings
only. A suite's connections to other programs than the server under test are refused.

BullMQ's own suite is not run, because some of its tests expect the speed of Redis. Two others rely on
behavior that differs: `XADD MAXLEN ~` trims in blocks of 100 entries, and `SSCAN` can take several calls for
a small set.
"""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Suite:
    """The tests in the sdist of a package."""

    name: str
    package: str
    version: str
    needs: str
    """Other packages, separated by spaces."""
    arguments: tuple[str, ...]
    """For pytest; `{port}` is the server's, and `{nodes}` the number of its nodes."""
    fixed_ports: str = "6379"
    """Where its source expects a Redis. Connections to these ports go to the server under test."""
    conftest: str = ""
    """Added to the end of its tests/conftest.py."""
    newer: bool = field(default=False, repr=False)
    """Whether the tests that Redis skips for its old version must pass on a node too."""
    spread: bool = field(default=False, repr=False)
    """Whether it runs on a Redis Cluster and on a spread database 0."""
    of_modules: bool = field(default=False, repr=False)
    """Whether it needs JSON and search, which that Redis lacks. Then all its tests count."""


REDIS_PY = "redis==8.2.1"

NOT_SHARDED = """
# A node says cluster_enabled:1, and these are the tests of one server.
def _get_info(redis_url, theirs=_get_info):
    return {**theirs(redis_url), "cluster_enabled": 0}
"""

AS_REDIS_8_8 = """
# A node says version 7.4 and cluster_enabled:1, but has the commands of these tests.
def _get_info(redis_url, theirs=_get_info):
    info = theirs(redis_url)
    return {**info, "redis_version": "8.8.0", "cluster_enabled": 0} if "balsadb_version" in info else info
"""

OF_REDIS_8 = (
    "hgetdel hgetex hsetex msetex delex digest set_if set_with_get_returns set_mutual_exclusion bitop "
    "xackdel xdelex xreadgroup_with_claim xadd_with_options xtrim_with_options xadd_idmp xcfgset"
)
"""Parts of the names of redis-py's tests of the commands that a node has from Redis 8."""

DOCKET_WITHOUT_DOCKER = """
del pytest_runtestloop

@pytest.fixture(scope="session")
def redis_ports():
    return (int(os.environ["SUITE_PORT"]),)
"""

REDISVL_WITHOUT_DOCKER = """
@pytest.fixture(scope="session", autouse=True)
def redis_container():
    pass

@pytest.fixture(scope="session")
def redis_url():
    return f"redis://localhost:{os.environ['SUITE_PORT']}"
"""

OF_REDISVL = (
    "aggregation async_search_index bulk_operations embedcache field_modifier_ordering_integration flow "
    "flow_async key_separator_handling multi_field_sorting_integration multi_prefix query search_index "
    "search_results skip_decode_fields_integration stopwords_integration text_query_weights_integration "
    "unf_noindex_integration withsuffixtrie_integration"
)
"""redisvl's files of integration tests that need one server, and no model or API key."""

LIMITS_WITHOUT_DOCKER = """
del docker_services, host_ip_env

@pytest.fixture(scope="session")
def redis_basic_client():
    return redis.Redis("127.0.0.1", int(os.environ["SUITE_PORT"]))
"""


OF_DJANGO = (
    *("-p", "django_plugin", "tests/cache/tests.py::RedisCacheTests"),
    *(f"tests/sessions_tests/tests.py::{kind}SessionTests" for kind in ("Cache", "CacheDB")),
)
"""Django's tests of its Redis backend, and of sessions in it."""


def _without(*patterns: str) -> tuple[str, ...]:
    return tuple(f"--ignore-glob=*/{pattern}" for pattern in patterns)


SUITES = (
    Suite(
        "redis-py",
        "redis",
        "8.2.1",
        "pytest-asyncio packaging pybreaker numpy xxhash",
        (
            "tests",
            "--redis-url=redis://localhost:{port}/0",
            "--redis-mod-url=redis://localhost:{port}/0",
            "-m",
            "not (onlycluster or redismod or ssl or replica or cp_integration or multidb_integration)",
            "-k",
            "not TestSentinelCache",
            # Other servers than one Redis
            *_without(
                "test_cluster*", "test_sentinel*", "test_multidb", "test_scenario", "maint_notifications"
            ),
            *_without("test_ssl.py", "test_auth", "test_credentials.py", "test_http*", "test_observability"),
            # Modules
            *_without("test_bloom.py", "test_json.py", "test_search*", "test_timeseries.py", "test_vsets.py"),
        ),
        conftest=NOT_SHARDED,
    ),
    Suite(
        "redis-py-8",
        "redis",
        "8.2.1",
        "pytest-asyncio packaging pybreaker numpy xxhash",
        (
            *(
                f"tests/{folder}test_{name}.py"
                for folder in ("", "test_asyncio/")
                for name in ("commands", "hash", "pipeline")
            ),
            "--redis-url=redis://localhost:{port}/0",
            "-m",
            "not onlycluster",
            "-k",
            " or ".join(OF_REDIS_8.split()),
        ),
        conftest=AS_REDIS_8_8,
        newer=True,
    ),
    Suite(
        "redis-py-modules",
        "redis",
        "8.2.1",
        "pytest-asyncio packaging pybreaker numpy xxhash ujson",
        (
            *(
                f"tests/{folder}test_{name}.py"
                for folder in ("", "test_asyncio/")
                for name in ("json", "search")
            ),
            "--redis-url=redis://localhost:{port}/0",
            "--redis-mod-url=redis://localhost:{port}/0",
            "-m",
            "redismod and not onlycluster",
        ),
        conftest=NOT_SHARDED,
        of_modules=True,
    ),
    Suite(
        "redisvl",
        "redisvl",
        "0.30.0",
        f"{REDIS_PY} pytest-asyncio testcontainers",
        tuple(f"tests/integration/test_{name}.py" for name in OF_REDISVL.split()),
        conftest=REDISVL_WITHOUT_DOCKER,
        of_modules=True,
    ),
    Suite(
        "redis-py-cluster",
        "redis",
        "8.2.1",
        "pytest-asyncio packaging pybreaker numpy xxhash",
        (
            *(
                f"tests/{folder}test_{name}.py"
                for folder in ("", "test_asyncio/")
                for name in ("cluster", "cluster_transaction", "pubsub")
            ),
            "--redis-url=redis://127.0.0.1:{port}/0",
            "--redis-cluster-nodes={nodes}",
            "-m",
            "not (onlynoncluster or redismod or ssl)",
            "-k",
            "not test_pubsub.py or onlycluster",
        ),
        spread=True,
    ),
    # With redis-py 8.2 a worker that ends may wait a minute for its subscription, on a Redis too.
    Suite("rq", "rq", "3.1.0", "redis==7.* psutil", ("tests",)),
    Suite(
        "pydocket",
        "pydocket",
        "0.36.1",
        f"{REDIS_PY} pytest-asyncio pytest-xdist docker opentelemetry-sdk opentelemetry-exporter-prometheus"
        " opentelemetry-instrumentation-redis",
        (
            "tests",
            "--import-mode=importlib",
            *_without("test_*cluster*", "test_running_container.py"),
            *_without("test_cron*"),  # they read a file that the sdist lacks
            *_without("cli"),  # they start processes by the hundred
        ),
        conftest=DOCKET_WITHOUT_DOCKER,
    ),
    Suite(
        "kombu",
        "kombu",
        "5.7.0",
        REDIS_PY,
        ("t/integration/test_redis.py", "t/integration/test_redis_brpop_qos.py"),
    ),
    Suite("django", "django", "5.2.20", f"{REDIS_PY} msgspec", OF_DJANGO),
    Suite(
        "django-local-cache", "django", "5.2.20", f"{REDIS_PY} msgspec", (*OF_DJANGO, "--local-cache=16mb")
    ),
    Suite(
        "django-redis",
        "django-redis",
        "7.0.0",
        f"{REDIS_PY} django==5.2.* pytest-mock pytest-xdist lz4 msgpack pyzstd",
        # A process has the first of the settings only. The others change the encoding, or want other servers.
        ("tests", "-k", "not sqlite_"),
    ),
    Suite(
        "limits",
        "limits",
        "5.8.0",
        "redis==7.* coredis==5.* pytest-asyncio pytest-lazy-fixtures pytest-mock hiro flaky"
        " pymemcache pymongo valkey",
        ("tests", "-m", "redis", "-k", "not uds", *_without("benchmarks")),
        fixed_ports="7379",
        conftest=LIMITS_WITHOUT_DOCKER,
    ),
)
