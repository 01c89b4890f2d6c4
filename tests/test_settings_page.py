"""docs/settings.md says what the settings declare."""

from balsadb.settings.serve import SETTINGS
from settings_tables import PAGE, written


def test_the_page_has_every_setting_as_it_is_declared():
    text = PAGE.read_text()
    assert text == written(text), "make docs writes the tables anew"
    assert [key for key in SETTINGS if f"\n| `{key}" not in text] == []
