"""Writes configurations for the real Fluent Bit."""


def command(program, folder, *sections):
    """Returns the command that runs these sections, each a pair of its kind and its keys. A list repeats its key."""
    text = ""
    for kind, keys in [("SERVICE", {"flush": 1, "log_level": "warn"}), *sections]:
        text += f"[{kind}]\n"
        for key, values in keys.items():
            text += "".join(f"    {key} {value}\n" for value in (values if isinstance(values, list) else [values]))
    folder.mkdir(exist_ok=True)
    (folder / "fluent-bit.conf").write_text(text)
    return [program, "--config", folder / "fluent-bit.conf"]


def tail(path, **keys):
    return "INPUT", {"name": "tail", "tag": "app", "path": path, "read_from_head": "on", "refresh_interval": 1, **keys}


def output(name, port, **keys):
    return "OUTPUT", {"name": name, "match": "*", "host": "127.0.0.1", "port": port, **keys}
