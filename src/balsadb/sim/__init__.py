"""Deterministic simulation testing: a cluster of production replicas under fault injection, driven by a seed.

* `world` is one run: the servers, the clients, the faults and the checkers. `runs` runs many seeds.
* `server` is one simulated machine, and `watched` has the instrumented state machines.
* env/ simulates what a machine provides: time, event loop, network, disk and state store.
* `faults` derives a fault plan from the seed, and `nemesis` injects the faults. `bugs` injects bugs into
  commands, and `repairs` checks how the servers handle them.
* workloads/ has the simulated clients, and commands/ generates random commands for them.
* checkers/ checks invariants of the cluster and of the `history` of client operations.
* `trace` selects the events that explain a failure.

The simulator ships with the package, so a failing seed can be replayed wherever BalsaDB is installed.
"""
