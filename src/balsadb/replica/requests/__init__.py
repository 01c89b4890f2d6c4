"""How a request gets in, where it waits, and how it is answered."""
