"""The guards of docs/security.md, each taken out once: a test must miss it.

Those about what users may do, and about sessions, are in `users.py`.
"""

from mutants.catalogue.mutant import Mutant, scripted


def guard(name: str, scenario: str, *edits: tuple[str, str, str]) -> Mutant:
    """Describe a guard that is taken out, by what can happen then."""
    return scripted(name, "security", scenario, *edits)


PORTS = (
    guard(
        "a peer port is open to other machines",
        "server/auth/test_protection.py::test_a_peer_port_beyond_this_machine_needs_certificates_or_a_secret",
        (
            "server.auth.protection:check",
            "is_exposed(config.peer_listen) and not knows_peers(config)",
            "False",
        ),
    ),
    guard(
        "a client port is open to other machines",
        "server/auth/test_protection.py::test_a_client_port_beyond_this_machine_needs_tls_or_a_password",
        (
            "server.auth.protection:check",
            "config.tls_cert is None and not _has_passwords(config)",
            "False",
        ),
    ),
    guard(
        "a port with TLS and no client authentication gives no warning",
        "server/auth/test_protection.py::test_tls_without_client_authentication_gets_a_warning",
        ("server.auth.protection:check", "elif not knows_clients(config):", "elif False:"),
    ),
    guard(
        "an insecure node says nothing",
        "server/auth/test_protection.py::test_insecure_is_said_once_at_every_start",
        ("server.auth.protection:check", 'roles = " and as ".join(problems)', "return"),
    ),
    guard(
        "HTTP gives backups to other machines",
        "server/http/test_tls.py::test_without_tls_it_gives_no_backup_beyond_this_machine",
        ("server.http.server:_backup", "if not access.knows(request):", "if False:"),
    ),
    guard(
        "a web page gets a backup",
        "server/http/test_server.py::test_a_web_page_gets_no_backup",
        ("server.http.server:_backup", 'if "Origin" in request.headers:', "if False:"),
    ),
    guard(
        "a backup needs no password",
        "server/auth/test_users.py::test_a_backup_is_for_users_who_may_read_everything",
        ("server.http.access:Access.log_in", "if logins is None or not self.asks:", "if True:"),
    ),
    guard(
        "a deleted user gets a backup",
        "server/http/test_server.py::test_a_user_who_loses_the_right_to_a_backup_gets_no_more_of_it",
        ("server.auth.accounts:Accounts.refuse", "self.users.find(*who)", "self.users.get(who[0])"),
    ),
    guard(
        "a backup that has begun goes on whatever right is taken away",
        "server/http/test_server.py::test_a_user_who_loses_the_right_to_a_backup_gets_no_more_of_it",
        ("server.http.server:_send", "if refuse() is not None:", "if False:"),
    ),
)

PEERS = (
    guard(
        "a certificate is good for every node",
        "server/peers/test_tls.py::test_a_dialler_with_a_wrong_certificate_is_refused_counted_and_said",
        ("server.peers.trust:PeerTrust.objection", "names_node(certificate, node)", "certificate"),
    ),
    guard(
        "a hello goes to any listener at a node's address",
        "server/peers/test_tls.py::test_a_listener_with_a_wrong_certificate_hears_no_hello_and_it_is_said",
        (
            "server.peers.trust:PeerTrust.check_target",
            "if problem := self.objection(node, certificate):",
            "if 0:",
        ),
    ),
    guard(
        "a peer needs no certificate",
        "server/peers/test_tls.py::test_a_connection_without_a_certificate_gets_nowhere",
        (
            "server.tls.certificates:_make_for_peers",
            "context.verify_mode = ssl.CERT_REQUIRED",
            "context.verify_mode = ssl.CERT_OPTIONAL if context is accepting else ssl.CERT_REQUIRED",
        ),
        ("server.peers.trust:PeerTrust.objection", "names_node(certificate, node)", "True"),
    ),
    guard(
        "a peer that proves nothing is believed",
        "server/peers/test_trust.py::test_a_node_without_the_secret_is_told_what_it_lacks",
        ("server.peers.trust:Reception._hear", "if self._trust.secrets is None:", "if True:"),
    ),
    guard(
        "any proof is believed",
        "server/peers/test_trust.py::test_a_node_with_another_secret_is_refused_before_its_hello_is_looked_at",
        (
            "server.peers.trust:Reception._examine",
            "if equal(proof.proof, caller_proof(secret, hello, nonce)):",
            "if True:",
        ),
    ),
    guard(
        "a proof can be used again",
        "server/peers/test_trust.py::test_a_challenge_is_good_for_one_proof",
        (
            "server.peers.trust:Reception.take",
            "nonce, self._nonce = self._nonce, None",
            "nonce = self._nonce",
        ),
    ),
    guard(
        "a proof that was overheard is good for another hello",
        "wire/test_wire_proof.py::test_a_proof_is_good_for_no_other_hello",
        ("wire.proof:_mac", "*msgspec.structs.astuple(hello)[:_HELLO_FIELDS], ", ""),
    ),
    guard(
        "a stranger at a node's address is believed",
        "server/peers/test_trust.py::test_a_listener_that_proves_nothing_is_not_believed",
        (
            "server.peers.trust:Introduction.take",
            "if self._secret is None or self._is_proved(greeting):",
            "if True:",
        ),
    ),
    guard(
        "a refused peer is not counted",
        "server/peers/test_tls.py::test_a_dialler_with_a_wrong_certificate_is_refused_counted_and_said",
        ("server.peers.trust:Reception._refuse", "self._trust.refusals[kind] += 1", "pass"),
    ),
)

TLS = (
    guard(
        "a client needs no certificate",
        "server/tls/test_listener.py::test_a_client_without_a_certificate_is_closed_before_it_is_heard",
        (
            "server.tls.certificates:_make_for_clients",
            "accepting.verify_mode = CLIENT_CERTIFICATES[client_certificates]",
            "pass",
        ),
    ),
    guard(
        "a TLS handshake may take for ever",
        "server/tls/test_listener.py::test_a_handshake_that_never_ends_is_given_up",
        (
            "server.tls.listener:TlsListener._let_in",
            "ssl_handshake_timeout=HANDSHAKE_SECONDS_MAX,",
            "",
        ),
    ),
    guard(
        "any number of TLS handshakes may wait",
        "server/tls/test_listener.py::test_a_crowd_that_says_nothing_holds_no_more_files_than_there_is_room_for",
        (
            "server.tls.listener:TlsListener._begin",
            "while len(self._arriving) > max(1, self._room()):",
            "while 0:",
        ),
    ),
    guard(
        "a client does not look at the name of the server",
        "client/test_tls.py::test_a_server_whose_certificate_has_another_name_is_not_believed",
        ("util.tls:calling_context", "context.check_hostname = check_name", "context.check_hostname = False"),
    ),
    guard(
        "new certificates that are of no use take the place of good ones",
        "server/tls/test_certificates.py::test_new_files_that_are_of_no_use_leave_the_former_ones_in_use",
        (
            "server.tls.reloading:Reloaded._take",
            "except UsageError as error:",
            "except ZeroDivisionError as error:",
        ),
    ),
    guard(
        "a world-readable key is accepted",
        "server/tls/test_certificates.py::test_a_world_readable_key_is_refused",
        (
            "server.tls.certificates:Files.check_private",
            "if warning := check_private(",
            "if warning := str(",
        ),
    ),
    guard(
        "a world-readable password file is accepted",
        "test_password_file.py::test_a_world_readable_or_group_writable_file_is_refused_with_the_remedy",
        (
            "util.text_file:check_private",
            "if mode & (stat.S_IROTH | stat.S_IWOTH | stat.S_IWGRP):",
            "if False:",
        ),
    ),
    guard(
        "a password may be a whole file",
        "test_password_file.py::test_what_is_no_password_is_refused_and_not_shown",
        ("util.password_file:read_password", "if len(password) > PASSWORD_BYTES_MAX:", "if False:"),
    ),
)

BEFORE_A_LOG_IN = (
    guard(
        "a client that has not logged in is served",
        "server/clients/test_preauth_connection.py::test_what_is_answered_before_a_log_in",
        (
            "server.clients.net.listener:Listener.protocol",
            "if logins is None or logins.accounts.open:",
            "if True:",
        ),
    ),
    guard(
        "a stranger may send large commands",
        "server/clients/test_preauth_connection.py::test_what_is_answered_before_a_log_in",
        (
            "server.clients.net.preauth_connection:LoginConnection.__init__",
            "CommandParser(ARGUMENTS_MAX, COMMAND_BYTES_MAX, COMMAND_BYTES_MAX)",
            "CommandParser()",
        ),
        (
            "server.clients.net.preauth_connection:LoginConnection._take_commands",
            "elif len(command) > ARGUMENTS_MAX or sum(map(len, command)) > COMMAND_BYTES_MAX:",
            "elif False:",
        ),
    ),
    guard(
        "a stranger may send without an end",
        "server/clients/test_preauth_connection.py::test_a_client_that_sends_too_much_before_a_log_in_is_closed",
        (
            "server.clients.net.preauth_connection:LoginConnection.data_received",
            "if self._received > INPUT_BYTES_MAX:",
            "if False:",
        ),
    ),
    guard(
        "a stranger is answered without an end",
        "server/clients/test_preauth_connection.py::test_a_client_that_sends_too_much_before_a_log_in_is_closed",
        (
            "server.clients.net.preauth_connection:LoginConnection._write",
            "if self._sent > OUTPUT_BYTES_MAX:",
            "if False:",
        ),
    ),
    guard(
        "a stranger may stay",
        "server/clients/test_preauth_connection.py::test_a_client_that_does_not_log_in_is_closed_after_a_while",
        (
            "server.clients.net.preauth_connection:LoginConnection.connection_made",
            "call_later(LOGIN_SECONDS_MAX, self.drop)",
            "call_later(3600.0, self.drop)",
        ),
    ),
    guard(
        "strangers take all places",
        "server/clients/test_preauth_connection.py::test_silent_connections_take_a_share_of_the_places_and_make_room",
        (
            "server.clients.net.preauth_limit:PreAuthConnections.add",
            "len(self._connections) >= self._max or not has_room",
            "not has_room",
        ),
    ),
    guard(
        "silent connections keep other clients out",
        "server/clients/test_preauth_connection.py::test_silent_connections_take_a_share_of_the_places_and_make_room",
        ("server.clients.net.preauth_limit:PreAuthConnections.add", "idle.drop()", "return False"),
    ),
    guard(
        "what follows a password piles up while that is checked",
        "server/clients/test_preauth_connection.py::test_commands_behind_a_password_wait_while_it_is_checked_and_are_not_read",
        ("server.clients.net.preauth_connection:LoginConnection._check", "transport.pause_reading()", "pass"),
    ),
    guard(
        "users take the places of the operator",
        "server/auth/test_users.py::test_users_can_not_take_the_places_of_default",
        (
            "server.clients.net.registry:ClientRegistry.admits",
            "len(self._of_users) < self._users_max",
            "True",
        ),
    ),
    guard(
        "a connection may guess for ever",
        "server/clients/test_preauth_connection.py::test_after_some_wrong_passwords_the_connection_is_closed",
        (
            "server.clients.net.preauth_connection:LoginConnection._checked",
            "if self._state.failed_logins >= FAILURES_PER_CONNECTION_MAX:",
            "if False:",
        ),
    ),
    guard(
        "a user who has logged in may guess for ever",
        "server/clients/test_preauth_connection.py::test_a_client_that_has_logged_in_has_few_guesses_as_well",
        (
            "server.clients.net.authentication:_checked",
            "if state.failed_logins >= FAILURES_PER_CONNECTION_MAX:",
            "if False:",
        ),
    ),
    guard(
        "RESET does not log out",
        "server/clients/test_preauth_connection.py::test_reset_logs_out",
        (
            "server.clients.net.connection:ClientConnection._log_out",
            "self.state.user = DEFAULT if logins.accounts.open else NO_USER",
            "pass",
        ),
    ),
    guard(
        "a connection that has logged out keeps the limits of a logged-in client",
        "server/clients/test_preauth_connection.py::test_after_a_reset_the_limits_are_those_of_a_stranger",
        (
            "server.clients.net.connection:ClientConnection._return_to_preauth",
            "transport, eof = self.transport, self._input.eof",
            "return",
        ),
    ),
)

PASSWORDS = (
    guard(
        "any password is right",
        "server/auth/test_logins.py::test_only_the_right_pair_is_let_in",
        (
            "server.auth.logins:Logins._checked",
            "elif kept is not None and kept in",
            "elif True or kept in",
        ),
    ),
    guard(
        "a wrong password is answered at once",
        "server/auth/test_logins.py::test_a_wrong_password_is_answered_late",
        (
            "server.auth.logins:Logins._failed",
            "self._loop.call_later(FAILURE_SECONDS, attempt.answer, WRONG_PASSWORD)",
            "attempt.answer(WRONG_PASSWORD)",
        ),
    ),
    guard(
        "one address takes all the time there is for passwords",
        "server/auth/test_logins.py::test_one_address_takes_few_of_the_places",
        (
            "server.auth.logins:Logins._refuse",
            " or self._parties.get(party, 0) >= WAITING_PER_ADDRESS_MAX",
            "",
        ),
    ),
    guard(
        "an address may guess as fast as it likes",
        "server/auth/test_logins.py::test_an_address_that_guesses_has_to_pause_and_known_passwords_still_get_in",
        (
            "server.auth.logins:Logins._refuse",
            "if failures >= FAILURES_PER_ADDRESS_MAX and self._loop.time() < until:",
            "if False:",
        ),
    ),
    guard(
        "any number of passwords may wait",
        "server/auth/test_logins.py::test_few_passwords_wait_and_more_are_told_to_come_again",
        ("server.auth.logins:Logins._refuse", "waiting >= WAITING_MAX or ", ""),
    ),
    guard(
        "a password that was taken away is known for ever",
        "server/auth/test_logins.py::test_a_password_that_was_changed_is_not_known_any_more",
        ("server.auth.logins:Logins._is_known", "self._known.get(key) in hashes", "key in self._known"),
    ),
    guard(
        "a password that is taken away while it is checked lets a client in",
        "server/auth/test_logins.py::test_a_password_that_is_changed_while_it_is_checked_lets_no_client_in",
        ("server.auth.logins:Logins._checked", " and kept in self.accounts.hashes(check.user)", ""),
    ),
    guard(
        "a right pair is told by how long the answer takes",
        "server/auth/test_passwords.py::test_a_user_that_is_not_there_takes_the_same_work",
        (
            "server.auth.passwords:matching",
            "for kept in hashes or (_DUMMY_HASH,):",
            "for kept in hashes:",
        ),
    ),
    guard(
        "the event_log tells names",
        "server/auth/test_logins.py::test_the_operator_is_told_of_wrong_passwords_and_never_of_names_or_passwords",
        (
            "server.auth.logins:Logins.log_in",
            "Attempt(_party(address), done)",
            "Attempt(user.decode(), done)",
        ),
    ),
)

GUARDS = (*PORTS, *PEERS, *TLS, *BEFORE_A_LOG_IN, *PASSWORDS)
