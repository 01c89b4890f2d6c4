"""The `balsadb` command: a thin shell around the Clerk, the server and local clusters.

    main.py      the commands with their flags and help; errors become messages and exit statuses
    data.py      get, put, append, del: one call of a BlockingClerk each
    shell/       a prompt, and commands from a pipe
    migration/   import from Redis or its files, and export
    observe.py   status and digest: one question to every server
    backup/      backup and restore
    doctor.py    what is wrong with a cluster; diagnosis.py has the rules
    inspect.py   what a data directory holds
    member/      member and transfer: membership changes and leadership transfer
    recover/     recovery of a cluster that has lost its majority
    bench/       a load generator; its clients are in loops.py, what they send in load.py
    serve/       flags, variables and file become a configuration, which a server runs
    demo.py      a cluster of real processes, and its leader
    sim.py       simulated clusters by seed
    failing.py   how a command fails: an error message and an exit status
    contact.py   the flags for server addresses and credentials
    signals.py   SIGTERM and SIGHUP clean up as Ctrl-C does

Exit status: 0 success, 1 the operation failed, 2 wrong usage; `sim`, and a server that stops itself, have
more. A command imports what it needs when it runs, so that `balsadb get` does not wait for server parts or
for a table printer that it never uses.
"""
