"""Password hashing.

A password is stored as `scrypt:<salt>:<hash>`, both in hexadecimal. scrypt is slow on purpose, 58 ms and 16
MiB per hash, so that a stolen hash is of little use. `logins.py` keeps a flood of logins from using up the
node's CPU.

The input to scrypt is the password's SHA-256, because that is what Redis stores: so the `#hash` of a Redis
user can be imported. A replicated user's salt is derived from the user's name and a per-cluster value. So all
nodes compute the same hash for a password, which ACL SETUSER needs to remove a password; and a precomputed
table is useful against at most one user of one cluster.
"""

from __future__ import annotations

import hashlib
import hmac
import os
from collections.abc import Sequence
from typing import Final

from balsadb.protocol.reply import ErrorReply

WRONG_PASSWORD: Final = ErrorReply(
    b"WRONGPASS invalid username-password pair or user is disabled.", by_node=True
)
DEFAULT: Final = b"default"
"""The user that AUTH without a user name logs in as. Also the user of new connections if the node has no
password."""
NO_USER: Final = b""
"""The user of a connection that has not logged in."""
ANY: Final = (b"*",)
"""Stands in for the hashes of a `nopass` user, who may log in with any password."""

SCRYPT_N: Final = 1 << 14
SCRYPT_R: Final = 8
SCRYPT_P: Final = 1
"""With these scrypt parameters a hash takes 58 ms and 16 MiB on one core of a small server. With twice the
`SCRYPT_N` it takes 138 ms, which clients would notice when many reconnect to a restarted node."""
SALT_BYTES: Final = 16
HASH_BYTES: Final = 32
_MEMORY_MAX: Final = 64 * 1024 * 1024
"""Memory limit for scrypt, with headroom: OpenSSL's default limit is close to what one hash needs."""
_PREFIX: Final = b"scrypt"


def hash_password(password: bytes, salt: bytes | None = None) -> bytes:
    """Return a password's stored form, with a random salt unless one is given. Slow."""
    return hash_digest(digest_of(password), os.urandom(SALT_BYTES) if salt is None else salt)


def hash_digest(digest: bytes, salt: bytes) -> bytes:
    """Return the stored form of a password, given its SHA-256 in hexadecimal as Redis stores it."""
    return b"%b:%b:%b" % (_PREFIX, salt.hex().encode(), _scrypt(digest, salt).hex().encode())


def digest_of(password: bytes) -> bytes:
    """Return a password's SHA-256 in hexadecimal."""
    return hashlib.sha256(password).hexdigest().encode()


def salt_of(user: bytes, cluster_salt: bytes) -> bytes:
    """Return the salt of all passwords of a replicated user."""
    return hashlib.blake2b(user, key=cluster_salt, digest_size=SALT_BYTES).digest()


def matching(password: bytes, hashes: Sequence[bytes]) -> bytes | None:
    """Return the hash that a password matches, or None. Slow, so call it in a thread.

    It runs scrypt even if `hashes` is empty, and does not stop at the first match. So its timing does not
    reveal whether the user exists.
    """
    found: bytes | None = None
    digest = digest_of(password)
    hashed: dict[bytes, bytes] = {}
    for kept in hashes or (_DUMMY_HASH,):
        salt = kept.split(b":")[1]
        if salt not in hashed:  # a user's hashes normally share a salt, so scrypt runs once
            hashed[salt] = hash_digest(digest, bytes.fromhex(salt.decode()))
        if hmac.compare_digest(hashed[salt], kept) and hashes:
            found = kept
    return found


def _scrypt(digest: bytes, salt: bytes) -> bytes:
    return hashlib.scrypt(
        digest, salt=salt, n=SCRYPT_N, r=SCRYPT_R, p=SCRYPT_P, maxmem=_MEMORY_MAX, dklen=HASH_BYTES
    )


_DUMMY_HASH: Final = b"%b:%b:%b" % (_PREFIX, b"00" * SALT_BYTES, b"00" * HASH_BYTES)
"""Checked in place of a real hash if the user is unknown or has no password, so that timing reveals
neither."""
