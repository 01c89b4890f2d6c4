"""Users: none does what he has no right to, on whatever path (rule S7)."""

from mutants.catalogue.mutant import mutant, scripted

AT_WORK = {"users": True, "nodes": 3}

USERS = (
    mutant(
        "a node decides alone what a user may write",
        "S7",
        20,
        (
            "kv.apply.execution:_run_for",
            "account.refuse(argv) if account is not None and checked else None",
            "None",
        ),
        focus=AT_WORK,
    ),
    scripted(
        "every user reads as the operator",
        "S7",
        "server/clients/test_acl_gate.py::test_everything_for_the_replica_says_whose_it_is",
        (
            "server.clients.dispatch.command_group:CommandGroup.sign",
            "(position, sign + argv)",
            "(position, argv)",
        ),
    ),
    mutant(
        "users are not part of a checkpoint",
        "C1",
        40,
        ("kv.apply.machine:StateMachine._metadata", "users=self._users.data,", ""),
        focus=AT_WORK | {"small_checkpoints": True, "crashes": 60.0},
    ),
    scripted(
        "a new user has the connections of a former one",
        "S7",
        "kv/apply/test_acl.py::test_a_user_who_is_deleted_and_made_again_is_a_different_user",
        ("kv.apply.acl:Users.find", " and account.user.born == born", ""),
    ),
    scripted(
        "a transaction lends rights",
        "S7",
        "kv/apply/test_acl.py::test_a_transaction_does_what_its_user_may_do_now",
        ("kv.apply.execution:run_inside", "if space.caller is not None and", "if False and"),
    ),
    scripted(
        "commands in a session lend rights",
        "S7",
        "kv/apply/test_acl.py::test_once_does_not_lend_rights",
        ("kv.apply.execution:run_inside", "if space.caller is not None and", "if False and"),
    ),
    scripted(
        "a session is open to every user who knows its id",
        "S2",
        "kv/apply/test_acl.py::test_a_session_is_there_for_its_user_alone",
        ("kv.state.sessions:Sessions._living", "session.owner != self.caller or ", ""),
    ),
    scripted(
        "a digest does not cover the users",
        "S8",
        "kv/apply/test_acl.py::test_a_digest_covers_the_users",
        ("kv.apply.machine:StateMachine.digest", "if self._users.data:", "if False:"),
    ),
    scripted(
        "a request does not say whose it is",
        "S7",
        "server/clients/test_acl_gate.py::test_everything_for_the_replica_says_whose_it_is",
        (
            "server.clients.dispatch.command_group:CommandGroup.sign",
            "self.asker = user, born, self.database",
            "pass",
        ),
    ),
    scripted(
        "any user may change the members",
        "S7",
        "server/clients/test_acl_gate.py::test_what_does_not_go_through_the_state_machine_is_refused_here",
        ("server.clients.dispatch.acl_gate:AclGate.dispatch", "account.refuse(argv)", "None"),
    ),
    scripted(
        "a log-in is decided by a state that lags",
        "R1",
        "server/auth/test_logins.py::test_a_user_is_looked_up_only_when_the_node_knows_what_the_cluster_knows",
        (
            "server.auth.logins:Logins.log_in",
            "self.confirm(partial(self._confirmed, check))",
            "self._confirmed(check, None)",
        ),
    ),
    scripted(
        "a password is in the log",
        "S7",
        "server/auth/test_users.py::test_a_password_gets_nowhere",
        (
            "server.auth.user_changes:make_loggable",
            "words.append(sign + hash_password(modifier[1:], own))",
            "words.append(modifier)",
        ),
    ),
    scripted(
        "a password in a ONCE is in the log",
        "S7",
        "server/auth/test_users.py::test_a_password_gets_nowhere",
        (
            "server.clients.dispatch.dispatcher:Dispatcher.dispatch",
            "elif command is _ONCE and",
            "elif False and",
        ),
    ),
    scripted(
        "a new user may run every command",
        "S7",
        "kv/apply/test_acl.py::test_a_new_user_may_do_nothing",
        ("kv.apply.permissions:Permissions.refuse", "if name not in self._allowed:", "if False:"),
    ),
    scripted(
        "rights to keys are not looked at",
        "S7",
        "kv/apply/test_acl.py::test_rights_hold_for_commands_and_keys",
        (
            "kv.apply.permissions:Permissions.refuse",
            "if command.specs and not self._all_keys and",
            "if False and",
        ),
    ),
    scripted(
        "a right to read is one to write",
        "S7",
        "kv/apply/test_acl.py::test_a_pattern_may_be_for_reading_or_for_writing",
        ("kv.apply.permissions:Permissions._may_use", "may & uses == uses and ", ""),
    ),
    scripted(
        "a part of the keys is enough for a backup",
        "S7",
        "server/auth/test_users.py::test_a_backup_is_for_users_who_may_read_everything",
        ("kv.apply.permissions:Permissions.refuse", "if name == BACKUP and not self._all_keys:", "if False:"),
    ),
    scripted(
        "a user who is switched off goes on",
        "S7",
        "kv/apply/test_acl.py::test_a_user_who_is_switched_off_may_do_nothing",
        ("kv.apply.acl:Account.refuse", " if self.user.on else USER_GONE", ""),
    ),
    scripted(
        "a deleted user keeps the connection",
        "S7",
        "server/clients/test_acl_gate.py::test_a_user_who_is_gone_loses_the_connection_with_the_next_command",
        ("server.clients.dispatch.acl_gate:AclGate.dispatch", "group.closing = True", "pass"),
    ),
    scripted(
        "the operator can be locked out by a command",
        "S7",
        "kv/apply/test_acl.py::test_the_default_user_can_neither_be_changed_nor_deleted",
        ("kv.apply.acl:Users.change", "if name == DEFAULT:", "if False:"),
    ),
    scripted(
        "the operator can be deleted",
        "S7",
        "kv/apply/test_acl.py::test_the_default_user_can_neither_be_changed_nor_deleted",
        ("kv.apply.acl:Users.remove", "if DEFAULT in names:", "if False:"),
    ),
    scripted(
        "a password without its sign is in the log",
        "S7",
        "server/auth/test_users.py::test_a_password_gets_nowhere",
        ("server.auth.user_changes:_plain", "if problem is None:", "if True:"),
    ),
    scripted(
        "a password in the place of a name is in the log",
        "S7",
        "server/auth/test_users.py::test_a_password_gets_nowhere",
        (
            "server.auth.user_changes:_is_name",
            "(name[:1] not in _SIGNS or users.get(name) is not None)",
            "True",
        ),
    ),
    scripted(
        "a line of ACL LIST gives wider rights",
        "S7",
        "server/auth/test_users.py::test_every_line_of_acl_list_makes_the_same_user_again",
        ("kv.commands.acl:_patterns", "write_pattern(pattern)", "pattern"),
    ),
    scripted(
        "users are changed while a member would stop at it",
        "S4",
        "server/auth/test_logins.py::test_users_are_not_changed_while_a_member_would_not_understand_it",
        ("server.auth.logins:Logins.change_user", "if older is not None:", "if False:"),
    ),
    scripted(
        "there may be any number of users",
        "S7",
        "kv/apply/test_acl.py::test_everything_about_users_is_bounded",
        ("kv.apply.acl:Users.change", "len(self._accounts) >= USERS_MAX", "False"),
    ),
    scripted(
        "users may take any room in the state",
        "S7",
        "kv/apply/test_acl.py::test_everything_about_users_is_bounded",
        ("kv.apply.acl:Users.change", "if len(data) > USERS_BYTES_MAX:", "if False:"),
    ),
    scripted(
        "a user may have any number of passwords",
        "S7",
        "kv/apply/test_acl.py::test_everything_about_users_is_bounded",
        ("kv.apply.acl:Draft._password", "if len(self._passwords) >= USER_PASSWORDS_MAX:", "if False:"),
    ),
    scripted(
        "a user may have any number of patterns",
        "S7",
        "kv/apply/test_acl.py::test_everything_about_users_is_bounded",
        ("kv.apply.acl:Draft._pattern", "elif len(self._patterns) >= USER_PATTERNS_MAX:", "elif False:"),
    ),
    scripted(
        "a pattern may have any length",
        "S7",
        "kv/apply/test_acl.py::test_everything_about_users_is_bounded",
        ("kv.apply.acl:Draft._pattern", "if len(glob) > PATTERN_BYTES_MAX:", "if False:"),
    ),
    scripted(
        "a user may be called anything",
        "S7",
        "kv/apply/test_acl.py::test_a_name_stands_in_lines_and_so_is_plain",
        ("kv.apply.acl:Users.change", "if not is_user_name(name):", "if False:"),
    ),
    scripted(
        "one user takes all sessions",
        "S2",
        "kv/state/test_sessions_of_users.py::test_a_user_takes_no_more_sessions_than_are_left_for_the_others",
        (
            "kv.state.sessions:Sessions.open",
            "not _may_grow(len(own.ids), len(self._by_id), SESSIONS_MAX)",
            "False",
        ),
    ),
    scripted(
        "one user takes all memory for answers",
        "S2",
        "kv/state/test_sessions_of_users.py::test_a_user_takes_no_more_memory_for_answers_than_is_left_for_the_others",
        (
            "kv.state.sessions:Sessions.attempt",
            "not _may_grow(own.bytes, self.bytes, REPLIES_BYTES_MAX)",
            "False",
        ),
    ),
    scripted(
        "users leave no room for the operator",
        "S2",
        "kv/state/test_sessions_of_users.py::test_a_user_takes_no_more_sessions_than_are_left_for_the_others",
        ("kv.state.sessions:_may_grow", " - limit // _KEPT_FOR_DEFAULT", ""),
    ),
    scripted(
        "a new user has the sessions of a former one",
        "S2",
        "kv/state/test_sessions_of_users.py::test_the_sessions_of_a_user_end_with_it",
        ("kv.state.sessions:Sessions.end_former", "if share is None or not self.by_user:", "if True:"),
    ),
    scripted(
        "any user ends any session",
        "S2",
        "kv/state/test_sessions_of_users.py::test_the_operator_ends_any_session_and_others_only_their_own",
        ("kv.state.sessions:Sessions.close", "(self.by_user and not self.caller)", "self.by_user"),
    ),
    scripted(
        "a session gives away what its user may not see any more",
        "S7",
        "kv/apply/test_acl.py::test_what_ran_once_is_done_though_the_right_is_gone_and_tells_nothing_more",
        ("kv.apply.execution:_withhold", " or account.refuse(argv) is None", " or True"),
    ),
    scripted(
        "SELECT in a ONCE takes all clients along",
        "S4",
        "kv/state/test_sessions.py::TestOnce::test_what_belongs_to_one_node_or_nests_is_refused_inside",
        ("kv.apply.execution:run_inside", "INSIDE if refusal is NOT_ONCE else _TRANSACTED", "_TRANSACTED"),
        ("kv.apply.execution:run_inside", "if space.level < TYPES:", "if False:"),
    ),
    scripted(
        "a user with a right to PUBLISH uses every channel",
        "S7",
        "server/auth/test_users.py::test_channels_are_for_users_who_have_a_right_to_them",
        ("kv.apply.permissions:Permissions.refuse", "if command.name in _CHANNELS and", "if False and"),
    ),
    scripted(
        "a deleted user hears what is published",
        "S7",
        "server/auth/test_users.py::test_a_user_who_loses_the_right_to_a_channel_hears_no_more_of_it",
        (
            "server.clients.net.registry:ClientRegistry.may_run",
            "if client.user == DEFAULT or self.logins is None:",
            "if True:",
        ),
    ),
    scripted(
        "a command that older members do not know runs in a ONCE",
        "S4",
        "compatibility/test_users_log.py",
        ("kv.apply.execution:run_inside", "if command is not None and command.level >= TYPES:", "if False:"),
    ),
    scripted(
        "a right to a command that older members do not know is given",
        "S4",
        "kv/state/test_sessions_of_users.py::test_no_right_is_given_to_a_command_that_older_members_do_not_know",
        ("kv.apply.permissions:is_known", "if level >= TYPES", "if True"),
    ),
)
