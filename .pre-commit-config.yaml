# `pre-commit install` runs these before each commit. They use the tools in .venv, at the versions of the lock file.
repos:
  - repo: local
    hooks:
      - id: check
        name: make check (ruff, mypy, import rules, size limits)
        entry: make --no-print-directory check
        language: system
        always_run: true  # with `files`, a commit that only deletes a module would go unchecked
        pass_filenames: false
      - id: conflict-markers
        name: no conflict markers
        entry: ^(<{7}|>{7})( |$)
        language: pygrep
        types: [text]
