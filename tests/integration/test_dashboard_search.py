"""The search for stored events in headless Chromium. Default settings."""
import contextlib

import pytest
from harness.chromium import Chromium, installed
from harness.consuming import store
from harness.dashboard_client import add_account

pytestmark = [pytest.mark.skipif(not installed(), reason="needs `tools/dev install browser`"),
              pytest.mark.usefixtures("private_network")]


def test_the_page_selects_by_category_origin_text_and_own_time(net, full):
    node = net.node("dc", agent={}, receiver={}, routes=[{"name": "all", "to": ["files"], "time_key": "ts"}],
                    api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    add_account(node)
    store(node, b'<b>declined</b>\n{"ts":1767323045,"door":"open"}\n', "till")
    store(node, b"clicked\n")
    with contextlib.closing(Chromium()) as browser:
        browser.sign_in(node)
        for query, rows in (("", [".* till dc .*<b>declined</b>$", ".* clicks dc .*clicked$"]),
                            ("categories=cl*&origin=dc", [".*clicked$"]), ("match=decl", [".*declined"]), ("origin=other", []),
                            ("since=2026-01-02T03:00:00.000Z&until=2026-01-02T03:05:00.000Z", [".* till dc .*open"])):
            browser.run("seesCards", f"search?{query}", {"Events": "Payload" if rows else "Nothing matches"})
            browser.run("seesRows", "Events", rows)
        browser.run("showsView", "search", "clicked", ["light", "dark", "phone"] if full else ["light"])
