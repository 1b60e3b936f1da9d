"""A model of Loki's push API with its default limits, after pkg/distributor and pkg/ingester of github.com/grafana/loki.

It stores the valid entries of a refused request. The ingester reports only the last stream, and its error hides those of the
distributor."""
import collections
import json
import time

SECOND = 10**9
HOUR = 3600 * SECOND
Entry = collections.namedtuple("Entry", "labels time line original metadata")


def rfc3339(ns, fraction=True):
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(ns // SECOND)) + (f".{ns % SECOND:09}Z" if fraction else "Z")


class Loki:
    def __init__(self, metadata=True, line_max=256_000):
        self.metadata, self.line_max = metadata, line_max
        self.entries = set()
        self.newest = collections.defaultdict(int)

    def fault(self, entry, now):
        if entry.time < now - 168 * HOUR:
            return (f"entry for stream '{{}}' has timestamp too old: {rfc3339(entry.time, False)}, "
                    f"oldest acceptable timestamp is: {rfc3339(now - 168 * HOUR, False)}")
        if entry.time > now + 600 * SECOND:
            return f"entry for stream '{{}}' has timestamp too new: {rfc3339(entry.time, False)}"
        if len(entry.line) > self.line_max:
            return f"max entry size '{self.line_max}' bytes exceeded"
        return "stream '{}' includes structured metadata" if entry.metadata and not self.metadata else None

    def ingest(self, entries):
        behind = []
        for entry in entries:
            limit = self.newest[entry.labels] - HOUR
            if entry.time < limit:
                behind.append(f"reason: 'entry too far behind, entry timestamp is: {rfc3339(entry.time, False)}, "
                              f"oldest acceptable timestamp is: {rfc3339(limit, False)}',\n")
            else:
                self.entries.add(entry)
                self.newest[entry.labels] = max(self.newest[entry.labels], entry.time)
        return "".join(behind[:10]) + f"total ignored: {len(behind)} out of {len(entries)}" if behind else ""

    def __call__(self, request):
        now, faults, error = time.time_ns(), set(), ""
        for stream in json.loads(request.body)["streams"]:
            labels = frozenset(stream["stream"].items())
            entries = [Entry(labels, int(ns), line, dict(*rest).get("original_time"), frozenset(dict(*rest).items()))
                       for ns, line, *rest in stream["values"]]
            faults |= {self.fault(entry, now) for entry in entries}
            if valid := [entry for entry in entries if not self.fault(entry, now)]:
                error = self.ingest(valid)
        error = error or "; ".join(faults - {None})
        return 400 if error else 204, error.encode()
