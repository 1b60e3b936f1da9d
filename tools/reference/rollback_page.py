"""The page of the settings that the previous release lacks, from the table of features in the sources."""
import collections
import pathlib

import formats
from pages import NOTICE, table


def text(tree: pathlib.Path) -> str:
    rows: list[dict[str, str]] = formats.features_in((tree / formats.FEATURES).read_text())
    enabled_by = collections.defaultdict(list)
    for row in rows:
        if "key" in row:
            enabled_by[row["name"]].append(f'`{row["key"]} = "{row["value"]}"`' if "value" in row else f"`{row['key']}`")
    restricting = {row["name"] for row in rows if row["restricts_access"] == "true"}
    return (f"# New settings of this release\n{NOTICE}\n"
            "The previous release refuses these settings and uses; a new key counts even with its default value. "
            "`posthouse upgrade check-rollback VERSION` lists\nthose that a node uses, and checks its data "
            "([rollback](../upgrade.md#rollback)).\n\n" + table(
                ["feature", "enabled by", "restricts access"],
                ([name, ", ".join(causes), "yes" if name in restricting else ""] for name, causes in enabled_by.items())))
