"""How passwords are kept and compared."""

import time

import pytest

from balsadb.server.auth import passwords
from balsadb.server.auth.passwords import digest_of, hash_digest, hash_password, matching, salt_of


@pytest.fixture
def quick(monkeypatch):
    monkeypatch.setattr(passwords, "SCRYPT_N", 16)


def test_a_password_is_kept_as_a_salted_hash(quick):
    first, second = hash_password(b"secret"), hash_password(b"secret")
    assert first != second
    assert b"secret" not in first
    assert matching(b"secret", [second, first]) == first
    assert matching(b"Secret", [second, first]) is None


def test_the_form_is_what_the_replicated_users_keep(quick):
    kind, salt, digest = hash_password(b"secret").split(b":")
    assert kind == b"scrypt"
    assert (len(salt), len(digest)) == (32, 64)
    assert bytes.fromhex((salt + digest).decode())


@pytest.mark.parametrize("password", [b"", b"\0\xff\r\n", b"x" * 16_000], ids=["empty", "binary", "huge"])
def test_any_bytes_can_be_compared(quick, password):
    assert matching(password, [hash_password(b"secret")]) is None
    assert matching(password, [hash_password(password)]) is not None


def test_the_hash_that_redis_keeps_can_be_taken_over(quick):
    theirs = b"2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b"  # of "secret"
    assert digest_of(b"secret") == theirs
    assert matching(b"secret", [hash_digest(theirs, b"s" * 16)]) is not None


def test_all_nodes_hash_the_password_of_a_user_alike_and_of_no_two_users(quick):
    hashes = {
        hash_password(b"secret", salt_of(user, cluster)) for user in (b"a", b"b") for cluster in (b"1", b"2")
    }
    assert len(hashes) == 4
    assert hash_password(b"secret", salt_of(b"a", b"1")) in hashes


def test_several_passwords_of_a_user_take_the_work_of_one(quick, monkeypatch):
    kept = [hash_password(b"%d" % number, b"s" * 16) for number in range(8)]
    done = []
    real = passwords._scrypt
    monkeypatch.setattr(passwords, "_scrypt", lambda *given: done.append(given) or real(*given))
    assert matching(b"5", kept) == kept[5]
    assert len(done) == 1


def test_no_password_matches_an_empty_list_of_hashes(quick, monkeypatch):
    monkeypatch.setattr(passwords, "_scrypt", lambda password, salt: bytes(passwords.HASH_BYTES))
    assert matching(b"anything", []) is None


def test_a_user_that_is_not_there_takes_the_same_work(quick, monkeypatch):
    done = []
    real = passwords._scrypt
    monkeypatch.setattr(passwords, "_scrypt", lambda *given: done.append(given) or real(*given))
    kept = hash_password(b"secret")
    done.clear()
    for hashes in ([], [kept]):
        for password in (b"secret", b"wrong"):
            matching(password, hashes)
    assert len(done) == 4


def test_a_look_is_slow_enough_to_matter():
    """Not a benchmark: far below what it takes anywhere, far above a plain hash."""
    kept = hash_password(b"secret")
    began = time.perf_counter()
    assert matching(b"secret", [kept])
    assert time.perf_counter() - began > 0.005
