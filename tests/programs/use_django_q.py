"""Django Q2: a task and its result."""

import os
import tempfile

import django
from django.conf import settings

from kit.waiting import wait_until
from programs.place import URL, running

os.environ.setdefault("DATABASE", os.path.join(tempfile.mkdtemp(), "tasks.sqlite3"))
if not settings.configured:
    settings.configure(
        Q_CLUSTER={"name": "programs", "workers": 1, "timeout": 20, "retry": 30, "redis": URL},
        INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "django_q"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["DATABASE"]}},
        DEFAULT_AUTO_FIELD="django.db.models.AutoField",
        SECRET_KEY="x",
    )
django.setup()


def add(x, y):
    return x + y


def main():
    from django.core.management import call_command
    from django_q.tasks import async_task, fetch

    call_command("migrate", verbosity=0)
    task = async_task("programs.use_django_q.add", 2, 3)
    with running("programs.use_django_q"):
        assert wait_until(lambda: fetch(task), 30).result == 5


if __name__ == "__main__":
    from django.core.management import call_command

    call_command("qcluster")
