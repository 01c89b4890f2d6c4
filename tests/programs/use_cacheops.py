"""django-cacheops: queries are cached, and forgotten when a row changes."""

import django
from django.conf import settings

from programs.place import CACHE_URL

settings.configure(
    INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "cacheops"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    CACHEOPS_REDIS=CACHE_URL,
    CACHEOPS={"auth.*": {"ops": "all", "timeout": 60}},
)
django.setup()


def main():
    from django.contrib.auth.models import Group
    from django.core.management import call_command
    from django.db import connection
    from django.test.utils import CaptureQueriesContext

    call_command("migrate", verbosity=0)
    group = Group.objects.create(name="a")

    def names():
        return [found.name for found in Group.objects.filter(id=group.id)]

    assert names() == ["a"]
    with CaptureQueriesContext(
        connection,
    ) as queries:
        assert names() == ["a"]
    assert len(queries) == 0
    group.name = "b"
    group.save()
    assert names() == ["b"]
