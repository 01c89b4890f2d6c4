"""django-constance: settings that are changed while the program runs."""

import django
from django.conf import settings

from programs.place import URL

settings.configure(
    INSTALLED_APPS=["constance"],
    CONSTANCE_CONFIG={"PRICE": (42, "of a thing")},
    CONSTANCE_REDIS_CONNECTION=URL,
)
django.setup()


def main():
    from constance import config

    assert config.PRICE == 42
    config.PRICE = 43
    assert config.PRICE == 43
