"""`balsadb upgrade`: shows the state of an upgrade, and finishes it."""
