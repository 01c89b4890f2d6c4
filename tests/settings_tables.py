"""The tables of docs/settings.md, made from the declarations of the settings; `make docs` writes them."""

from __future__ import annotations

import re
from pathlib import Path

from balsadb.settings.groups import grouped
from balsadb.settings.serve import SETTINGS

PAGE = Path(__file__).parents[1] / "docs" / "settings.md"
TABLES = re.compile(r"(?<=<!-- settings -->\n).*?(?=<!-- end -->)", re.DOTALL)


def row(key: str) -> str:
    """Return the row of one setting."""
    setting = SETTINGS[key]
    meaning, _, default = setting.help.partition("  [default: ")
    meaning = re.sub(r"docs/([\w-]+\.md)", r"[\1](\1)", meaning)
    cells = f"`{f'{key} {setting.metavar}'.strip()}`", default.removesuffix("]"), meaning
    text = " | ".join(cell.replace("|", "\\|") for cell in cells).replace("|  |", "| |")
    return "| " + re.sub(r"--[a-z][a-z-]*", r"`\g<0>`", text) + " |\n"


def written(text: str) -> str:
    """Return the page with its tables made anew."""
    tables = "".join(
        f"\n## {title}\n\n| setting | default | meaning |\n|---|---|---|\n" + "".join(map(row, keys))
        for title, keys in grouped(SETTINGS).items()
    )
    return TABLES.sub(lambda _: tables + "\n", text)


if __name__ == "__main__":
    PAGE.write_text(written(PAGE.read_text()))
