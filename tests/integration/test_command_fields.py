"""Each name by which a command reads a field is in the description of the routes that it calls.

A command must show the response of an older node, which lacks newer fields. So a missing field is no error at run time, and
a mistyped name would print an empty text for ever. The tables of columns.h fail to compile with one; this test finds all others.
"""
import fnmatch
import pathlib
import sys

import pytest
from harness import field_reads

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.append(str(TREE / "tools/reference"))
import dashboard_types  # noqa: E402
from program import Program  # noqa: E402

FOLDERS = ("cli", "service/admin", "service/consumers", "service/dashboard", "service/fleet", "service/tally", "service/upgrade")
SHARED_READERS = {"consumers_table": 1}
# Names that are no fields of a response: two undescribed members of requests, a keyword of JSON Schema, and two fields of events.
OTHER_NAMES = {("service/admin/api_login.cc", "expired"), ("service/dashboard/login.cc", "old_password"),
               ("service/admin/api_document.cc", "enum"), ("cli/events_search.cc", "pod"), ("cli/events_search.cc", "container")}
ALL = "/*"
STATUS = "/status"
# The documents that a file reads: routes below /api/v5 with their requests and responses, or the sources that write a document
# without a description, such as the lines of a stream. A file of FOLDERS without a row may read all routes.
DOCUMENTS = {
    "cli/access.cc": [ALL, "service/admin/access_api.cc"],
    "cli/alarms.cc": ["/alarms*"],
    "cli/backup.cc": ["cli/backup*.cc", "host/archive/*.cc", "host/revisions/config_change.cc"],
    "cli/backup_actions.cc": ["cli/backup.cc"],
    "cli/bucket_verbs.cc": ["cli/bucket_verbs.cc"],
    "cli/config.cc": ["cli/config.cc", "/configs*"],
    "cli/config_check.cc": ["cli/config_check.cc", "cli/upstream_probe.cc"],
    "cli/events_node.cc": ["/events/*", "service/consumers/*.cc", "service/admin/error_json.cc"],
    "cli/events_search.cc": ["service/consumers/*.cc", "store/chunk/stored_event.cc"],
    "cli/fleet_actions.cc": ["/fleet/actions"],
    "cli/fleet_enrolment.cc": ["/fleet/invitations*", "/fleet/certificates*"],
    "cli/fleet_rollouts.cc": ["/alarms", "/fleet/gateways", "/fleet/keys", "/fleet/preview", "/fleet/rollouts*", "/fleet/self"],
    "cli/fleet_setup.cc": ["/configs/document", "/fleet/gateways", "io/tls/pki_files.cc"],
    "cli/import.cc": ["/authentication/*", "/authorization/*"],
    "cli/maintenance.cc": [STATUS, "cli/maintenance.cc"],
    "cli/path_audit.cc": ["/audit/path*"],
    "cli/pki.cc": ["cli/pki.cc"],
    "cli/rebalance.cc": ["/cluster", "/load_rebalance/*"],
    "cli/route.cc": ["cli/route.cc"],
    "cli/spool.cc": ["cli/spool.cc"],
    "cli/status.cc": [STATUS],
    "cli/support.cc": ["cli/support.cc", "host/system/*.cc"],
    "cli/topics.cc": ["/mqtt/retainer/*"],
    "cli/upgrade.cc": ["/upgrade*"],
    "cli/upstream.cc": [STATUS, "cli/upstream.cc"],
    "host/fleet/action_effects.cc": ["/logs"],
    "host/fleet/request_line.cc": [STATUS, "/clients", "/listeners", "/upgrade", "/fleet/takeover"],
    "host/revisions/cluster_change.cc": ["/configs/*", "service/admin/error_json.cc"],
    "host/revisions/queues.cc": [STATUS],
    "host/system/reset.cc": [STATUS],
    "host/system/status_page.cc": [STATUS],
    "service/admin/alarm_history.cc": ["service/admin/alarm_history.cc"],
    "service/admin/alarms.cc": ["/alarms"],
    "service/admin/audit*.cc": [STATUS, "/audit"],
    "service/admin/cluster_view.cc": [STATUS],
    "service/admin/consumer_rows.cc": ["/consumers"],
    "service/admin/dead_letter_service.cc": ["/spool/dead-letters*"],
    "service/admin/flush_report.cc": ["/flush"],
    "service/admin/input_rows.cc": [STATUS],
    "service/admin/log_level_api.cc": ["/log/level"],
    "service/admin/rebalance_api.cc": ["/load_rebalance/*", "service/admin/rebalance_api.cc"],
    "service/admin/route_tap.cc": ["service/admin/route_tap.cc"],
    "service/admin/self_test_report.cc": ["/selftest"],
    "service/admin/status*": [STATUS],
    "service/admin/top.cc": [STATUS],
    "service/admin/trace_api.cc": ["service/admin/trace_api.cc"],
    "service/consumers/replay_blocks.cc": ["store/chunk/message_line.cc"],
    "service/dashboard/summary.cc": ["service/dashboard/summary.cc"],
    "service/fleet/text.cc": ["/fleet", "/fleet/gateways*", "/fleet/preview", "/fleet/rollouts*"],
    "service/tally/documents.cc": ["/audit/path"],
}


def sources(pattern):
    return [path for path in sorted((TREE / "appliance").glob(pattern))
            if path.suffix in (".h", ".cc") and not path.name.endswith("_test.cc")]


def members(schema, metrics):
    """Returns the names of all members in a part of the description, at any depth."""
    if not isinstance(schema, dict):
        return set()
    own = metrics if schema.get("x-metrics") else set()
    named = schema.get("properties", {})
    inner = [*named.values(), *(value for key, value in schema.items() if key != "properties")]
    return own.union(named, *(members(each, metrics) for each in inner))


@pytest.fixture
def unknown_names(program):
    """Returns a function that finds the names in a source which its documents lack."""
    metrics = dashboard_types.metric_keys(TREE)
    description = Program(pathlib.Path(program)).openapi("/api-docs/full")
    routes = {path.removeprefix("/api/v5"): members(item, metrics) for path, item in description["paths"].items()}

    def names_of(document):
        found = ([routes[path] for path in fnmatch.filter(routes, document)] if document.startswith("/")
                 else [field_reads.writes(path.read_text()) for path in sources(document)])
        assert found, f"{document} matches nothing"
        return set().union(*found)

    def find(name, text):
        documents = next((row for pattern, row in DOCUMENTS.items() if fnmatch.fnmatch(name, pattern)), [ALL])
        known = set().union(*map(names_of, documents))
        return [f"{name}:{line}: {field} is not in {documents}" for line, field in field_reads.reads(text, SHARED_READERS)
                if field not in known and (name, field) not in OTHER_NAMES]

    return find


def test_each_name_that_a_command_reads_is_described(unknown_names):
    assert all(sources(pattern) for pattern in DOCUMENTS)
    files = {path for pattern in (*DOCUMENTS, *(folder + "/*" for folder in FOLDERS)) for path in sources(pattern)}
    faults = [fault for path in sorted(files)
              for fault in unknown_names(str(path.relative_to(TREE / "appliance")), path.read_text())]
    assert not faults, "\n".join(faults)


def test_a_mistyped_name_is_found_in_each_form_of_reading(unknown_names):
    for name, right, wrong in [
            ("cli/upgrade.cc", 'text_field(row, "obstacle")', 'text_field(row, "obstacles")'),
            ("cli/upgrade.cc", 'if_contains("preview")', 'if_contains("uptime_seconds")'),  # of another route
            ("cli/upstream.cc", '{"failures", "failures"}', '{"failurs", "failures"}'),
            ("cli/path_audit.cc", 'document["views"]', 'document["view"]'),
            ("cli/fleet_enrolment.cc", '{"ca.crt", "authorities"}', '{"ca.crt", "autorities"}'),
            ("service/admin/cluster_view.cc", 'is(p, "in_sync")', 'is(p, "insync")'),
            ("service/admin/input_rows.cc", '{"stored", "repeated",', '{"stored", "repeatd",'),
            ("service/admin/status.cc", 'print_files(root, "kept_files"', 'print_files(root, "kept_file"'),
            ("service/fleet/text.cc", 'seconds_cell(row, "last_contact_seconds")', 'seconds_cell(row, "last_contact")')]:
        text = (TREE / "appliance" / name).read_text()
        assert not unknown_names(name, text) and unknown_names(name, text.replace(right, wrong, 1)), (name, wrong)
