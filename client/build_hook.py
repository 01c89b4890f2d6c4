"""Takes the client's modules into a wheel or an sdist, from the checkout or from an unpacked sdist."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class ModulesHook(BuildHookInterface[Any]):
    """Includes the `modules` that pyproject.toml names."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Say where each module is, and where it goes."""
        root = Path(self.root)
        package = root / "balsadb" if (root / "PKG-INFO").exists() else root.parent / "src/balsadb"
        for name in self.config["modules"]:
            build_data["force_include"][str(package / name)] = f"balsadb/{name}"
