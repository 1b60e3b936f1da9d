"""The page of the reasons for a drop, from appliance/base/drop_reasons.h."""
import pathlib
import re

from pages import NOTICE, table

HEAD = f"""# Reasons for a drop
{NOTICE}
`posthouse audit` lists each drop with its subject, such as the session or the route. The drops that an operator chooses are
off by default. The others [raise an alarm](../guarantees.md#nothing-acknowledged-is-lost), unless a client has chosen them.
The alarm for a drop in the broker is stored within a second, so a crash in that second loses the alarm.

The audit lists the chosen drops of the broker only since the node's start. To keep their history, collect
`mqtt_messages_dropped_total`, whose label `reason` combines several of the reasons below.

"""
ROW = re.compile(r'return \{"(\w*)",\s*"(\w+)",\s*(\w+),\s*\w+,\s*"([^"]+)",\s*"([^"]+)"')
CHOOSERS = {"client": "client", "operators": "operator", "defaults": "a default", "nobody": "neither"}


def page(tree: pathlib.Path) -> str:
    source = (tree / "appliance/base/drop_reasons.h").read_text()
    rows = sorted(ROW.findall(source), key=lambda row: list(CHOOSERS).index(row[2]))
    if len(rows) != source.count("    case ") - 1:
        raise ValueError("a row of drop_reasons.h does not have the usual form")
    return HEAD + table(("reason", "dropped data", "chosen by", "alarm"), (
        (f"`{name}`", re.sub(r"\b[a-z]+(?:\.\w+)+", r"`\g<0>`", f"{unit}s {what}"), CHOOSERS[chooser], alarm and f"`{alarm}`")
        for alarm, name, chooser, unit, what in rows))
