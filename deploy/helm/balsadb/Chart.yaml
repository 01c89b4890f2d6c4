apiVersion: v2
name: balsadb
description: A fault-tolerant, strongly consistent key-value database for Redis clients
type: application
version: 1.1.0
# The first ordinal of a StatefulSet and sidecar containers.
kubeVersion: ">=1.29.0-0"
