"""Gathers the pages of the documentation site in site/pages/: docs/, the README and its like, and one of all
commands of `balsadb` with their options.

Links between pages are kept. A link to a file that is no page, such as a source, becomes its text.
"""

from __future__ import annotations

import re
import shutil
import sys
from collections.abc import Iterator
from os.path import relpath
from pathlib import Path
from typing import Any

import typer

from balsadb.cli.main import app

ROOT = Path(__file__).resolve().parents[1]
PAGES = Path("site/pages")
OF_THE_ROOT = {"README.md": "index.md", "CHANGELOG.md": "", "CONTRIBUTING.md": "", "SECURITY.md": ""}
"""Pages that stand beside docs/, with their names in the site where those differ."""
LINK = re.compile(r"(!?)\[((?:[^\[\]]|\[[^\]]*\])*)\]\(([^)\s#]*)(#[^)\s]*)?\)")
FENCED = re.compile(r"(^```.*?^```$)", re.DOTALL | re.MULTILINE)


def place_of(path: Path) -> Path | None:
    """Return where a file of the project stands in the site; None: nowhere."""
    name = str(path.relative_to(ROOT)) if path.is_relative_to(ROOT) else ""
    if name == "docs/README.md":
        return Path("contents.md")  # as README.md it would be a second index.md
    if name in OF_THE_ROOT:
        return Path(OF_THE_ROOT[name] or name)
    return Path(name).relative_to("docs") if name.startswith("docs/") and path.is_file() else None


def page(path: Path) -> str:
    """Return a page with links that hold in the site."""
    here = place_of(path)
    assert here is not None

    def link(found: re.Match[str]) -> str:
        image, text, target, anchor = found.groups()
        if "://" in target or not target:
            return found[0]
        there = place_of((path.parent / target).resolve())
        if there is None:
            return text
        return f"{image}[{text}]({relpath(there, here.parent)}{anchor or ''})"

    parts = FENCED.split(path.read_text())
    return "".join(part if number % 2 else LINK.sub(link, part) for number, part in enumerate(parts))


def commands(command: Any, name: str, parent: Any = None) -> Iterator[str]:
    """Yield a section for a command, or for each of those below it."""
    context = command.context_class(command, info_name=name, parent=parent, max_content_width=100)
    if hasattr(command, "list_commands"):
        for below in command.list_commands(context):
            yield from commands(command.get_command(context, below), below, context)
    else:
        yield f"## {context.command_path}\n\n```text\n{command.get_help(context)}\n```\n"


def gather(pages: Path) -> None:
    """Write all pages anew."""
    shutil.rmtree(pages, ignore_errors=True)
    for path in [*(ROOT / "docs").rglob("*.*"), *(ROOT / name for name in OF_THE_ROOT)]:
        place = place_of(path)
        assert place is not None
        (pages / place).parent.mkdir(parents=True, exist_ok=True)
        if path.suffix == ".md":
            (pages / place).write_text(page(path))
        else:
            shutil.copy(path, pages / place)
    sections = commands(typer.main.get_command(app), "balsadb")
    text = "Every flag is also a variable, which the help names.\n"
    (pages / "cli.md").write_text("\n".join(["# Command line", text, *sections]))


if __name__ == "__main__":
    gather(Path(sys.argv[1]) if len(sys.argv) > 1 else ROOT / PAGES)
