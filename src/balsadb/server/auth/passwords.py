"""Passwords as they are kept.

A password is kept as `scrypt:<salt>:<hash>`, both in hexadecimal. scrypt is slow on purpose, 58 ms and 16 MiB
for one look, so that a stolen hash is of little use; what keeps a flood of log-ins from costing a node its
time is in `logins.py`.

What is hashed is the SHA-256 of the password, because that is what Redis keeps: so the `#hash` of a Redis
user can be taken over. The salt of a replicated user's passwords follows from the user's name and from
something that each cluster has for itself. So all nodes hash a password alike, and can take one away or see
that it is there; and a table of hashes is of use for one user of one cluster at most.
"""

from __future__ import annotations

import hashlib
import hmac
import os
from collections.abc import Sequence
from typing import Final

from balsadb.kv.protocol.reply import ErrorReply

WRONG_PASSWORD: Final = ErrorReply(b"WRONGPASS invalid username-password pair or user is disabled.")
DEFAULT: Final = b"default"
"""The user of a client that gives a password and no name, and of all clients where no password is needed."""
NO_USER: Final = b""
"""The user of a connection that has not logged in."""
ANY: Final = (b"*",)
"""Stands for the hashes of a user that may log in with any password."""

SCRYPT_N: Final = 1 << 14
SCRYPT_R: Final = 8
SCRYPT_P: Final = 1
"""Measured on one core of a small server: 58 ms, 16 MiB. Twice the work is 138 ms, which clients would feel
when a whole fleet of them comes back to a node that has just started."""
SALT_BYTES: Final = 16
HASH_BYTES: Final = 32
_MEMORY_MAX: Final = 64 * 1024 * 1024
"""More than the work takes, less than would hurt; OpenSSL's own bound is close to what it takes."""
_PREFIX: Final = b"scrypt"


def hash_password(password: bytes, salt: bytes | None = None) -> bytes:
    """Return a password in the form in which it is kept, with a random salt unless there is one. Slow."""
    return hash_digest(digest_of(password), os.urandom(SALT_BYTES) if salt is None else salt)


def hash_digest(digest: bytes, salt: bytes) -> bytes:
    """Return the same for a password of which only the SHA-256 is known, in hexadecimal as Redis keeps it."""
    return b"%b:%b:%b" % (_PREFIX, salt.hex().encode(), _scrypt(digest, salt).hex().encode())


def digest_of(password: bytes) -> bytes:
    """Return a password's SHA-256 in hexadecimal."""
    return hashlib.sha256(password).hexdigest().encode()


def salt_of(user: bytes, cluster_salt: bytes) -> bytes:
    """Return the salt of all passwords of a replicated user."""
    return hashlib.blake2b(user, key=cluster_salt, digest_size=SALT_BYTES).digest()


def matching(password: bytes, hashes: Sequence[bytes]) -> bytes | None:
    """Return the hash that a password belongs to, or None. Slow; made for a thread of its own.

    Without a hash to compare with it does the work of one, and all are compared whatever comes of the first.
    So how long it takes tells nothing of whether there is such a user.
    """
    found: bytes | None = None
    digest = digest_of(password)
    hashed: dict[bytes, bytes] = {}
    for kept in hashes or (_DUMMY_HASH,):
        salt = kept.split(b":")[1]
        if salt not in hashed:  # those of a user have one salt as a rule, and so take one look together
            hashed[salt] = hash_digest(digest, bytes.fromhex(salt.decode()))
        if hmac.compare_digest(hashed[salt], kept) and hashes:
            found = kept
    return found


def _scrypt(digest: bytes, salt: bytes) -> bytes:
    return hashlib.scrypt(
        digest, salt=salt, n=SCRYPT_N, r=SCRYPT_R, p=SCRYPT_P, maxmem=_MEMORY_MAX, dklen=HASH_BYTES
    )


_DUMMY_HASH: Final = b"%b:%b:%b" % (_PREFIX, b"00" * SALT_BYTES, b"00" * HASH_BYTES)
"""Compared with where there is no user or no password, so that this takes as long."""
