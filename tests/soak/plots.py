"""Draws the series of a run."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from matplotlib.figure import Figure

from soak.series import KINDS, Name, Series

COLUMNS = 3


def plot_all(series: Series, faults: Sequence[float], warm_up: float, directory: Path) -> None:
    """Write `processes.svg`, `files.svg` and `latency.svg`. `faults` are the faults' times."""
    pages: dict[str, dict[str, list[Name]]] = {}
    for name in sorted(series):
        page = {"file size": "files", "files": "files", "p99": "latency"}.get(name.kind, "processes")
        title = name.owner if page == "latency" else name.part or name.kind
        pages.setdefault(page, {}).setdefault(title, []).append(name)
    for page, panels in pages.items():
        rows = -(-len(panels) // COLUMNS)
        figure = Figure(figsize=(6 * COLUMNS, 3 * rows), layout="constrained")
        for place, (title, names) in enumerate(panels.items(), 1):
            axes = figure.add_subplot(rows, COLUMNS, place)
            axes.axvspan(0, warm_up / 60, color="0.95")
            minutes = [seconds / 60 for seconds in faults]
            axes.vlines(minutes, 0, 1, transform=axes.get_xaxis_transform(), color="0.85", linewidth=0.5)
            for name in names:
                times, values = zip(*series[name], strict=True)
                axes.plot([seconds / 60 for seconds in times], values, linewidth=0.8, label=name.owner)
            axes.set(title=title, xlabel="minutes", ylabel=KINDS[names[0].kind].unit)
            if page == "latency":
                axes.set_yscale("log")
            else:
                axes.legend(fontsize="x-small")
        figure.savefig(directory / f"{page}.svg")
