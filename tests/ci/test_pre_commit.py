"""The hooks of `.pre-commit-config.yaml`."""

from pathlib import Path

import yaml

CONFIG = Path(__file__).parents[2] / ".pre-commit-config.yaml"


def test_a_hook_for_the_whole_project_also_runs_when_files_are_only_deleted():
    hooks = [hook for repo in yaml.safe_load(CONFIG.read_text())["repos"] for hook in repo["hooks"]]
    assert [hook.get("always_run") for hook in hooks if hook.get("pass_filenames") is False] == [True]
