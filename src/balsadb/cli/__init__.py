"""The `balsadb` command: a thin shell around the Clerk, the server and local clusters.

    main.py      the commands with their flags and help; errors become messages and exit statuses
    data.py      get, put, append, del: one call of a BlockingClerk each
    shell/       a prompt, and commands from a pipe
    migration.py import from Redis or its files, and export
    observe.py   status and digest: query every server and compare the replies
    backup/      backup and restore
    doctor.py    what is wrong with a cluster; diagnosis.py has the rules
    inspect.py   what a data directory holds
    member/      member and transfer: membership changes and leadership transfer
    recover/     recovery of a cluster that has lost its majority
    bench/       a load generator; its clients are in loops.py, their commands in load.py
    serve/       runs a server, configured by flags, environment variables and a file
    service/     serve --shards: a process for each node of a machine
    demo.py      a local cluster of real processes
    sim.py       simulated clusters by seed
    failing.py   how a command fails: an error message and an exit status
    contact.py   the flags for server addresses and credentials
    signals.py   SIGTERM and SIGHUP clean up as Ctrl-C does

Exit status: 0 success, 1 the operation failed, 2 wrong usage; some commands define more in their help. Each
command imports its modules only when it runs, so that `balsadb get` starts quickly.
"""
