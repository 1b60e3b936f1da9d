"""Compares `posthouse audit --path` at each end of a deployment with the ledger."""
import collections
import json

from harness.appending import alarms
from harness.waiting import wait_until


def audit(nodes):
    others = [word for node in nodes[1:] for word in ("--with", str(node.tables["api"]["socket"]))]
    done = nodes[0].command("audit", "--path", "--json", "-c", str(nodes[0].config_path), *others)
    assert done.returncode in (0, 1, 3) and done.stdout, done
    report = json.loads(done.stdout)
    assert report["missing"] == sum(row["missing"] for row in report["data"]), report
    unknown = report["state"] in ("unknown", "stale")
    assert done.returncode == (1 if report["missing"] else 3 if unknown else 0), done
    return report


def bounds(events, arrived):
    """Returns the least and the greatest correct value of each field. They differ only by events without an acknowledgement,
    which the origin may have taken, and by second copies."""
    def span(some):
        return sum(event.acknowledged or event.number in arrived for event in some), len(some)

    copies = [arrived[event.number] for event in events if event.number in arrived]
    least, most = span([event for event in events if not event.noise and event.number not in arrived])
    return {"taken": span(events), "arrived": (len(copies), sum(copies)),
            "dropped": span([event for event in events if event.noise]),
            "missing": (max(0, least - (sum(copies) - len(copies))), most),
            "on_the_way": (0, 0), "elsewhere": (0, 0), "unknown": (0, 0)}


def is_on_path(plan, group, end):
    return group == end or any(is_on_path(plan, other, end) for other in plan.groups[group].next)


def differences(deployment, end):
    plan, nodes = deployment.plan, [machine.node for machine in deployment.members(end)]
    report, arrived = audit(nodes), deployment.consumers[end].read()
    if end == "edge":  # no event has passed a link
        return [f"a row without a path: {row}" for row in report["data"]]
    rows = {(row["origin_id"], row["category"]): row for row in report["data"]}
    flows, out = collections.defaultdict(list), []
    for event in deployment.ledger.events:
        flows[event.origin_id, event.category].append(event)
    for flow, events in flows.items():
        expected, row = bounds(events, arrived), rows.pop(flow, {})
        if plan.accident and plan.struck == "edge" and events[0].machine in ("edge0", "edge-new"):
            # This origin has lost tallies, or reads lines again. The audit need not know, but must raise no false alarm.
            expected = {"missing": (0, expected["missing"][1])}
        elif plan.accident == "clone" and is_on_path(plan, plan.struck, end):
            expected = {"taken": expected["taken"], "missing": (0, 0)}  # two nodes with one id cannot be told apart
        elif plan.accident and plan.struck == end and plan.groups[end].target != "files":
            # The record of the deliveries to the server was on the lost disk. No absent event may count as arrived.
            expected = {"taken": expected["taken"], "arrived": (0, expected["arrived"][1])}
        elif plan.accident in ("removal", "replacement") and is_on_path(plan, plan.struck, end):
            # The machine may return with its events, so they are not missing for certain. Each must still be reported.
            row = {**row, "absent": sum(row.get(field, 0) for field in ("missing", "unknown", "on_the_way"))}
            expected["absent"] = expected["missing"]
            expected.update({field: (0, expected["absent"][1]) for field in ("missing", "unknown", "on_the_way")})
        elif row and row["state"] != ("missing" if row["missing"] else "complete"):
            out.append(f"not decided: {row}")
        out += [f"{field} of {flow} is not {least} to {most}: {row}" for field, (least, most) in expected.items()
                if not least <= (row.get(field) or 0) <= most]
        if sum(drop["events"] for drop in row.get("drops", [])) != row.get("dropped", 0):
            out.append(f"drops without a policy: {row}")
    out += [f"no producer made these: {row}" for row in rows.values() if row["missing"]]
    alarmed = any("events_missing" in alarms(node) for node in nodes)
    if alarmed != bool(report["missing"]) and (alarmed or len(nodes) == 1):  # one of several receivers cannot know
        out.append(f"{report['missing']} events are missing, and the alarm is {'on' if alarmed else 'off'}")
    return out


def check_audit(deployment, end):
    wait_until(lambda: not differences(deployment, end), 60,
               lambda: f"the audit at {end}:\n" + "\n".join(differences(deployment, end)), step=0.5)
