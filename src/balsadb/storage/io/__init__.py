"""File system access: the `Files` interface, which the simulator replaces, and helpers for disk I/O."""
