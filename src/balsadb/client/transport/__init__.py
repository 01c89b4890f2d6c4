"""The socket I/O that performs the core's actions, on asyncio or with blocking sockets."""
