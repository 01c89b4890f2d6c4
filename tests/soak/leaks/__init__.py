"""The phase without faults, which counts the memory that each command and each connection leaves behind."""
