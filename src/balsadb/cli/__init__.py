"""The `balsadb` command: a thin shell around the Clerk, the server and local clusters.

    main.py      the commands with their flags and help; errors become sentences and exit statuses
    data.py      get, put, append, del: one call of a BlockingClerk each
    shell/       a prompt, and commands from a pipe
    migration/   keys from a Redis, or from its files, and back
    observe.py   status and digest: one question to every server
    backup.py    the state of a node becomes a file; backup_source.py fetches it
    restore.py   a file becomes a node; backup_choice.py says which of several
    inspect.py   what a data directory holds
    member/      member and transfer: changes of the members and of the leader
    recover/     one node of a cluster without a majority goes on alone
    bench/       a load generator; its clients are in loops.py, what they send in load.py
    serve/       flags, variables and file become a configuration, which a server runs
    demo.py      a cluster of real processes, and its leader
    sim.py       simulated clusters by seed
    failing.py   how a command fails: a sentence and a status
    all_or_nothing.py   how backup and restore end when they fail, hang or are stopped
    signals.py   SIGTERM and SIGHUP clean up as Ctrl-C does

Exit status: 0 success, 1 the operation failed, 2 wrong usage; `sim`, and a server that stops itself, have
more. A command imports what it needs when it runs, so that `balsadb get` does not wait for server parts or
for a table printer that it never uses.
"""
