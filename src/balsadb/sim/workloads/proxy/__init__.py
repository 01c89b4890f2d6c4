"""A workload of one production proxy and the applications that send it bytes.

`server.py` runs the proxy. A connection has the proxy's end in `connection.py` and the client's in
`socket.py`, and `contract.py` checks how it is treated. `process.py` starts the applications, each
`application.py` runs the tasks of `tasks.py`, and `book.py` compares their replies with the final state.
"""

from balsadb.sim.workloads.proxy.process import ProxyProcess

__all__ = ["ProxyProcess"]
