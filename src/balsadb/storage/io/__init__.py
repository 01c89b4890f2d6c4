"""The only access to the file system, which the simulator replaces."""
