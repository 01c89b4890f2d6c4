"""A long run of real programs on a cluster with faults (docs/architecture/soak.md)."""
