"""django-rq: a job, one that is scheduled, and their results. It takes its connections from django-redis."""

from datetime import timedelta

import django
from django.conf import settings
from django.core.management import call_command

from kit.waiting import wait_until
from programs.place import CLUSTER_URL, URL, running

OPTIONS = {"CONNECTION_POOL_CLASS": "balsadb.redis.ConnectionPool"} if CLUSTER_URL else {}
if not settings.configured:
    settings.configure(
        CACHES={
            "jobs": {
                "BACKEND": "django_redis.cache.RedisCache",
                "LOCATION": [CLUSTER_URL or URL],
                "OPTIONS": OPTIONS,
            },
            "default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"},
        },
        RQ_QUEUES={"default": {"USE_REDIS_CACHE": "jobs"}},
        INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "django_rq"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
        SECRET_KEY="x",
    )
django.setup()


def add(x, y):
    return x + y


def main():
    import django_rq
    from django_rq.utils import get_statistics

    queue = django_rq.get_queue()
    assert ("balsadb" in queue.connection.connection_pool.connection_class.__module__) == bool(CLUSTER_URL)
    now = django_rq.enqueue(add, 2, 3)
    later = queue.enqueue_in(timedelta(seconds=1), add, 3, 4)
    with running("programs.use_django_rq"):
        assert [wait_until(job.return_value, 40) for job in (now, later)] == [5, 7]
        assert wait_until(lambda: get_statistics()["queues"][0]["finished_jobs"] == 2, 20)


if __name__ == "__main__":
    call_command("rqworker", "--with-scheduler")
