"""What a client sends, and what the replies mean. No I/O.

encoding.py       encodes commands, and classifies them by whether they may be retried
command_table.py  which commands write or block, and where their keys are
operations.py     for each method, a command and a parser for its reply
handshake.py      the commands that begin each connection
stream_ends.py    where an XREAD from `$` begins
error_classes.py  what an error says about whether its command ran
"""
