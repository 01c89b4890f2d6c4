"""Backup files, where they are kept, and restoring a node from one."""
