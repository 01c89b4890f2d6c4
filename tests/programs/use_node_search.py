"""The search commands of each major version of node-redis, which read FT.INFO in different ways."""

from programs.place import run_node


def main():
    run_node("search", *[f"redis{major}@npm:redis@{major}" for major in (4, 5, 6)])
