"""Authentication and permissions (rule S7)."""

from mutants.catalogue.mutant import mutant, scripted

WITH_USERS = {"users": True, "nodes": 3}

USERS = (
    mutant(
        "the state machine does not check a user's permissions",
        "S7",
        20,
        (
            "kv.apply.execution:Execution._forbids",
            "account.refuse(argv, space.database, space.features.level)",
            "None",
        ),
        focus=WITH_USERS,
    ),
    mutant(
        "users are not part of a checkpoint",
        "C1",
        40,
        ("kv.apply.stored:_Users.fields", "space.state.users.data", 'b""'),
        focus=WITH_USERS | {"small_checkpoints": True, "crashes": 60.0},
    ),
    scripted(
        "a login is checked against stale state",
        "R1",
        "server/auth/test_logins.py::test_a_user_is_looked_up_only_when_the_node_knows_what_the_cluster_knows",
        (
            "server.auth.logins:Logins.log_in",
            "self.confirm(partial(self._confirmed, check))",
            "self._confirmed(check, None)",
        ),
    ),
    scripted(
        "command permissions are not checked",
        "S7",
        "kv/apply/test_acl.py::test_a_new_user_may_do_nothing",
        ("kv.apply.permissions:Permissions._refuse_named", "if name not in self._allowed:", "if False:"),
    ),
    scripted(
        "any password is accepted",
        "security",
        "server/auth/test_logins.py::test_only_the_right_pair_is_let_in",
        ("server.auth.logins:Logins._checked", "elif kept is not None and kept in", "elif True or kept in"),
    ),
)
