"""The programs of a soak test. Each works at a fixed rate on a bounded amount of data."""
