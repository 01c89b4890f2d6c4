"""What tests and benchmarks share.

`benchmarks/kit` is a link to this package, so the scripts there import it and mypy checks it. It imports only
the standard library, because it also runs in other environments and beside earlier releases.
"""
