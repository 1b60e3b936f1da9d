"""A node that writes to a bucket, and the verbs that read there."""
import re

import declared
from harness import s3


def add(probe):
    bucket = s3.Bucket(probe.net)
    bucket.start()
    try:
        node = bucket.writer("bucket").start()
        s3.upload(node, "line")
        declared.add_metrics(probe.listing, probe.request(node, "GET", "/metrics"))
        node.stop()
        probe.listing.add("s3 key", re.sub(r"(date=|writer=bucket-)[^/]*", r"\1*", bucket.names()[0]))
        node.tables["upstream"].append({**bucket.keys, "name": "copy", "prefix": "copy"})
        node.write_config()

        def verb(name, *arguments):
            return probe.verb(node.config_path, f"events {name}", *arguments, "--bucket", "lake", case="bucket")
        consumer = ("clicks", "--consumer", "billing")
        verb("confirm", *consumer, verb("read", *consumer)["position"])
        verb("consumers")
        verb("forget", *consumer)
        verb("replay", "clicks", "--since", "1h", "--to", "copy")
    finally:
        bucket.end()
