"""A workload of one production proxy and the applications that send it bytes.

`process.py` runs the proxy, `socket.py` is one connection to it, `application.py` runs the tasks of
`tasks.py`, and `book.py` compares what they were told with the final state.
"""

from balsadb.sim.workloads.proxy.process import ProxyProcess

__all__ = ["ProxyProcess"]
