"""The `balsadb` command: flags, output, and the procedures that an operator watches, such as a split.

`main.py` lists the commands. Each has a module or a folder of its name, except that `data.py` has get, put
and del, `observe.py` has status, and `migration.py` has import and export. `contact.py` has the flags for
addresses and credentials, `survey.py` asks all servers, and `diagnosis/` judges their answers.

Exit status: 0 success, 1 the operation failed, 2 wrong usage; some commands define more in their help. Each
command imports its modules only when it runs, so that `balsadb get` starts quickly.
"""
