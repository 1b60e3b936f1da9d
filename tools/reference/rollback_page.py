"""The page of the settings that older releases refuse, from the table of features in the sources."""
import collections
import pathlib

import formats
from pages import NOTICE, table


def text(tree: pathlib.Path) -> str:
    rows: list[dict[str, str]] = formats.features_in((tree / formats.FEATURES).read_text())
    out = (f"# Features by release\n{NOTICE}\nAn older release refuses these settings, even with their default values. "
           "`posthouse upgrade check-rollback VERSION` lists\nthose that a node uses, and checks its data "
           "([rollback](../upgrade.md#rollback)).\n")
    for release in sorted({row["since"] for row in rows}, key=formats.order, reverse=True):
        added = [row for row in rows if row["since"] == release]
        enabled_by = collections.defaultdict(list)
        for row in added:
            if row.get("needs_level") == "true":
                enabled_by[row["name"]].append(f"data level {release}")
            elif "key" in row:
                enabled_by[row["name"]].append(f'`{row["key"]} = "{row["value"]}"`' if "value" in row else f"`{row['key']}`")
        restricting = {row["name"] for row in added if row["restricts_access"] == "true"}
        out += f"\n## Since {release}\n\n" + table(
            ["feature", "enabled by", "restricts access"],
            ([name, ", ".join(causes), "yes" if name in restricting else ""] for name, causes in enabled_by.items()))
    return out
