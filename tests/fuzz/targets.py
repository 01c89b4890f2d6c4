"""All targets, by name."""

from __future__ import annotations

from fuzz import (
    backup_files,
    cbor_items,
    client_connections,
    command_batches,
    identity_files,
    json_texts,
    log_entries,
    log_segments,
    peer_frames,
    resp_replies,
    resp_requests,
    search_queries,
    state_transfers,
    state_values,
    value_payloads,
)
from fuzz.kit import Target

TARGETS: dict[str, Target] = {
    target.name: target
    for target in (
        resp_requests.TARGET,
        resp_requests.QUICK,
        resp_replies.TARGET,
        client_connections.TARGET,
        peer_frames.TARGET,
        log_entries.TARGET,
        log_segments.TARGET,
        command_batches.TARGET,
        state_values.TARGET,
        state_transfers.TARGET,
        identity_files.TARGET,
        backup_files.TARGET,
        value_payloads.TARGET,
        cbor_items.TARGET,
        json_texts.TEXTS,
        json_texts.PATHS,
        search_queries.TARGET,
        search_queries.EXPRESSION_TARGET,
    )
}
