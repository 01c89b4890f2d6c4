"""The commands about a connection, a node or the cluster. A node answers most of them itself."""
