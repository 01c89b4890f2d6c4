"""The dashboard's files: what they may load and run, which is nothing but each other."""

from __future__ import annotations

import re

from balsadb.server.http.page import POLICY, Page

FILES = {path: body.decode() for path, (body, _) in Page().files.items()}
SCRIPTS = {path: text for path, text in FILES.items() if path.endswith(".js")}


def test_the_policy_allows_files_of_this_node_and_nothing_else():
    assert POLICY[0] == "default-src 'none'"
    assert not [rule for rule in POLICY if "unsafe" in rule or "*" in rule or "http" in rule]
    for rule in ("script-src 'self'", "connect-src 'self'", "base-uri 'none'", "frame-ancestors 'none'"):
        assert rule in POLICY
    for _, headers in Page().files.values():
        assert headers["Content-Security-Policy"] == "; ".join(POLICY)
        assert headers["X-Content-Type-Options"] == "nosniff"


def test_the_page_asks_no_other_server():
    for text in FILES.values():
        assert set(re.findall(r"https?://[^\s\"']+", text)) <= {"http://www.w3.org/2000/svg"}  # a name
        assert "@import" not in text
        assert "url(" not in text
    named = re.findall(r'\b(?:src|href)="([^"#]+)"', FILES["/"])
    assert {name for name in named if not name.startswith("data:")} <= {path[1:] for path in FILES}


def test_every_script_is_there_that_another_one_imports():
    for text in SCRIPTS.values():
        for name in re.findall(r'^import .* from "\./(.+)";$', text, re.MULTILINE):
            assert f"/dashboard/{name}" in SCRIPTS


def test_no_script_makes_text_into_markup_or_code():
    for script in SCRIPTS.values():
        for way in (
            "innerHTML",
            "outerHTML",
            "insertAdjacentHTML",
            "document.write",
            "eval(",
            "new Function",
        ):
            assert way not in script


def test_the_page_has_nothing_inline_that_the_policy_would_block():
    assert not re.findall(r"\s(?:style|on[a-z]+)=", FILES["/"])
    assert not re.findall(r"<style|<script(?! type=\"module\" src=)", FILES["/"])
