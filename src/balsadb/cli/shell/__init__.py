"""`balsadb shell`: a prompt for commands, or commands from a file or another program.

conversation.py   routes each command to a Clerk or to a dedicated connection
answers.py        formats replies for the prompt and for pipes
guidance.py       completion and inline help
prompt.py         the prompt itself, with its history
"""
