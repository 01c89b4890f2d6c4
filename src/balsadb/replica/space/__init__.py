"""Keeps the data within the limits of memory and disks."""
