"""What commands read and change: the keyspace, sessions, scripts and the change feed."""
