"""redis-om for Node.js, with hashes and with JSON."""

from programs.place import run_node


def main():
    run_node("redis_om", "redis-om@latest")
