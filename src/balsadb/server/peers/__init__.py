"""Communication with other nodes: connections, admission and snapshot transfers."""
