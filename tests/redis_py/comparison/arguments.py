"""What `balsadb.redis` does with each parameter of redis-py, and values to try."""

from __future__ import annotations

import inspect
import ssl

import redis
import redis.asyncio

CLASSES = (
    "Redis",
    "ConnectionPool",
    "BlockingConnectionPool",
    "Connection",
    "SSLConnection",
    "UnixDomainSocketConnection",
)
PROVIDER = redis.UsernamePasswordCredentialProvider("provided", "by a provider")


def on_connect(connection):
    """A `redis_connect_func`."""


SAME = {
    "host": ("db1", "10.0.0.1", "::1", "localhost"),
    "port": (7001, 7005, 6379, "7006"),
    "db": (0, 3, "4"),
    "username": ("bob", "alice", None),
    "password": ("of the argument", None),
    "credential_provider": (PROVIDER, None),
    "unix_socket_path": ("/run/one.sock", None),
    "path": ("/run/other.sock",),
    "ssl": (True, True, False),
    "ssl_ca_certs": ("named-ca.pem", None),
    "ssl_ca_path": ("named-cas",),
    "ssl_ca_data": ("PEM",),
    "ssl_certfile": ("named.pem", None),
    "ssl_keyfile": ("named.key", None),
    "ssl_password": ("of the key",),
    "ssl_cert_reqs": ("required", "optional", "none", ssl.CERT_REQUIRED, None),
    "ssl_check_hostname": (True, False),
    "ssl_min_version": (ssl.TLSVersion.TLSv1_3,),
    "ssl_ciphers": ("HIGH",),
    "ssl_include_verify_flags": ([ssl.VERIFY_X509_STRICT],),
    "ssl_exclude_verify_flags": ([ssl.VERIFY_X509_PARTIAL_CHAIN],),
    "ssl_validate_ocsp": (True,),
    "ssl_validate_ocsp_stapled": (True,),
    "ssl_ocsp_context": ("a context",),
    "ssl_ocsp_expected_cert": ("a certificate",),
    "socket_timeout": (2.5,),
    "socket_connect_timeout": (3.5,),
    "socket_keepalive": (True, False),
    "socket_keepalive_options": ({1: 2},),
    "socket_type": (2,),
    "encoding": ("latin-1",),
    "encoding_errors": ("replace",),
    "decode_responses": (True,),
    "protocol": (2, 3),
    "legacy_responses": (False,),
    "client_name": ("shop",),
    "redis_connect_func": (on_connect,),
    "max_connections": (7,),
    "timeout": (4,),
}
"""These mean what they mean in redis-py."""
PASSED_ON = {
    *("connection_pool", "connection_class", "single_connection_client", "auto_close_connection_pool"),
    *("lib_name", "lib_version", "driver_info", "event_dispatcher", "queue_class", "encoder_class"),
    *("metadata_resolver", "himport_registry"),
}
"""So do these, which are objects, or are drawn as a way to make a client."""
WITHOUT_EFFECT = {
    "retry": (None,),
    "retry_on_timeout": (True,),
    "retry_on_error": ([redis.ConnectionError],),
    "health_check_interval": (30,),
    "socket_read_size": (1_024,),
    "parser_class": (),
    "command_packer": (),
    "maint_notifications_config": (),
}
"""These are accepted, and the manual lists them."""
REFUSED = {"cache", "cache_config", "cache_factory"}
INTERNAL = {
    *("oss_cluster_maint_notifications_handler", "maint_notifications_pool_handler", "maintenance_state"),
    *("maintenance_notification_hash", "orig_host_address", "orig_socket_timeout", "parser"),
    "orig_socket_connect_timeout",
}
"""redis-py passes these to itself."""
REMOVED = {"charset", "errors"}
"""Earlier names of `encoding` and `encoding_errors`."""
DECIDED = {*SAME, *PASSED_ON, *WITHOUT_EFFECT, *REFUSED, *INTERNAL, *REMOVED}


def parameters(*kinds: type) -> list[str]:
    """Return the names that the constructors of classes and of their bases take."""
    constructors = [vars(base).get("__init__") for kind in kinds for base in kind.__mro__[:-1]]
    found = {
        parameter.name
        for constructor in filter(None, constructors)
        for parameter in inspect.signature(constructor).parameters.values()
        if parameter.kind not in (parameter.VAR_KEYWORD, parameter.VAR_POSITIONAL)
    }
    return sorted(found - {"self"})


def undecided() -> set[str]:
    """Return the parameters and URL options of the installed redis-py that no list here has."""
    kinds = [getattr(api, name) for api in (redis, redis.asyncio) for name in CLASSES]
    return {*parameters(*kinds), *redis.connection.URL_QUERY_ARGUMENT_PARSERS} - DECIDED
