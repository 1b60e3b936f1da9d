"""The page of the context of an event at each output, from appliance/core/envelope/context.h."""
import pathlib
import re

from pages import NOTICE, table

HEAD = f"""# The context of an event at each output
{NOTICE}
Each output gets the parts that an event has, without a setting. [The manual](../origin.md) explains them, and its times.
Files and plain lines over HTTP or LSD have the column *envelope* with `envelope = true`, and buckets by default.
MQTT 5 has the user properties for lines; a message keeps the properties of its publisher.

"""
ROW = re.compile(r'\{"(\w+)",' + r"\s*In\w+::(\w+)," * 5 + r'\s*"([^"]+)",\s*"([^"]+)",\s*"([^"]+)"\}')
SYSLOG_HEADER = {"host": "HOSTNAME", "program": "APP-NAME", "severity": "PRI"}


def cells(name: str, envelope: str, document: str, loki: str, syslog: str, otlp: str, key: str, header: str,
          content: str) -> list[str]:
    return [content, *(f"`{name}`" if place == "top" else f"`fields.{name}`" for place in (envelope, document)),
            f"{loki} `{name}`", f"{'field' if otlp == 'severity' else otlp} {key}", f"`{header}`",
            f"header `{SYSLOG_HEADER[name]}`" if syslog == "header" else f"data `{name}`"]


def page(tree: pathlib.Path) -> str:
    source = (tree / "appliance/core/envelope/context.h").read_text()
    rows = ROW.findall(source)
    if len(rows) != source.count("InLoki::"):
        raise ValueError("a row of context.h does not have the usual form")
    return HEAD + table(("part", "envelope", "Elasticsearch", "Loki", "OTLP", "Kafka header, MQTT user property", "syslog"),
                        (cells(*row) for row in rows))
