"""Renders the Helm chart."""

from __future__ import annotations

import shutil
import subprocess
import tomllib
from pathlib import Path

import yaml

from installed import require

ROOT = Path(__file__).parents[2]
CHART = ROOT / "deploy/helm/balsadb"


class Objects(dict[str, dict]):
    """Rendered objects by "KIND/NAME"."""

    def one(self, kind: str) -> dict:
        (found,) = self.all(kind)
        return found

    def all(self, kind: str) -> list[dict]:
        return [found for found in self.values() if found["kind"] == kind]

    @property
    def pod(self) -> dict:
        """The template of the nodes' pods."""
        return self.one("StatefulSet")["spec"]["template"]

    @property
    def server(self) -> dict:
        return self.pod["spec"]["containers"][0]

    @property
    def settings(self) -> dict[str, object]:
        table = tomllib.loads(self.one("ConfigMap")["data"]["balsadb.toml"])
        return {name.replace("-", "_"): value for name, value in table.items()}


def render(values: str = "", chart: Path = CHART, image: str = "image: x\n") -> Objects:
    """Render the release `db` in the namespace `shop` with values in YAML. Raises ValueError."""
    line = [require("helm"), "template", "db", chart, "-n", "shop", "--kube-version=1.34.0", "-f", "-"]
    done = subprocess.run(line, input=image + values, capture_output=True, text=True)
    if done.returncode:
        raise ValueError(done.stderr)
    found = list(filter(None, yaml.load_all(done.stdout, getattr(yaml, "CSafeLoader", yaml.SafeLoader))))
    objects = Objects({f"{one['kind']}/{one['metadata']['name']}": one for one in found})
    assert len(objects) == len(found), "two objects have one name"
    return objects


def parent_chart(directory: Path, *aliases: str) -> Path:
    """Make a chart that has ours as a dependency, and nothing else."""
    parent = directory / "parent"
    shutil.copytree(CHART, parent / "charts/balsadb")
    ours = {"name": "balsadb", "version": "*", "condition": "balsadb.enabled"}
    dependencies = [ours, *(ours | {"alias": alias} for alias in aliases)]
    chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies}
    (parent / "Chart.yaml").write_text(yaml.safe_dump(chart))
    return parent
