"""The lines of `tools/dev bench pipelines`: their text, their form in a source file, and their form at the far end."""
import itertools
import json
import random

MARK = " _n="  # ends each line, before its number; no output escapes it

# Weights and templates: access logs, application logs and system logs, some with quotes, backslashes or secrets.
TEMPLATES = [
    (25, '{ip} - - [27/Dec/2026:{time} +0000] "GET /api/v2/{word}/{id} HTTP/1.1" 200 {size} "-" '
         '"Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Firefox/140.0"'),
    (25, "2026-12-27 {time},{ms} INFO [worker-{ms}] org.example.{word}.RequestHandler: finished task {id} of stage {size} "
         "in {ms} ms, result {hex} stored"),
    (15, 'time=2026-12-27T{time}.{ms}Z level=info msg="request completed" service={word} trace_id={hex}{hex} bytes={size}'),
    (15, "Dec 27 {time} web-{ms} sshd[{size}]: Accepted publickey for deploy from {ip} port {size} ssh2: ED25519 SHA256:{hex}"),
    (7, "2026-12-27 {time}.{ms} UTC [{size}] LOG:  duration: {ms}.{ms} ms  statement: SELECT id, state, updated_at FROM {word} "
        "WHERE account_id = {id} AND state <> 'closed' ORDER BY updated_at DESC"),
    (3, "2026-12-27 {time}\tWARN\tcannot open C:\\Data\\{word}\\Übersicht-{id}.xlsx, retrying in {ms} ms"),
    (3, '{ip} - - [27/Dec/2026:{time} +0000] "GET /health HTTP/1.1" 200 2 "-" "kube-probe/1.34"'),
    (2, "2026-12-27 {time},{ms} DEBUG [pool-{ms}] org.example.{word}.Cache: evicted {size} entries"),
    (3, "2026-12-27 {time},{ms} INFO [mail-{ms}] org.example.{word}.Mailer: sent the receipt {hex} to user{id}@example.com"),
    (1, "2026-12-27 {time},{ms} WARN [http-{ms}] login failed from {ip}: POST /login?user=u{id}&password={hex}&next=/{word}"),
    (1, "2026-12-27 {time},{ms} ERROR [http-{ms}] {word} answered 401 to the header Authorization: Bearer {hex}.{hex}"),
]


def generated():
    draw = random.Random(1)
    weights, templates = zip(*TEMPLATES)
    for number in itertools.count():
        yield draw.choices(templates, weights)[0].format(
            ip=f"198.51.100.{draw.randrange(256)}", time=clock(number), ms=draw.randrange(100, 1000), id=draw.randrange(10**7),
            size=draw.randrange(60_000), hex=draw.randbytes(8).hex(), word=draw.choice(["orders", "cart", "billing", "search"]))


def of_file(path):
    """Repeats the lines of a file that are not empty."""
    lines = [line.decode(errors="replace") for line in path.read_bytes().splitlines() if line.strip()]
    if not lines:
        raise SystemExit(f"{path} has no lines")
    return itertools.cycle(lines)


def numbered(lines, count):
    return [f"{line}{MARK}{number}" for number, line in zip(range(count), lines)]


def clock(number):
    return f"07:{number // 60_000 % 60:02}:{number // 1000 % 60:02}"


def compact(value):
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def record(form, number, line):
    """Returns a line as its source file has it."""
    if form == "plain":
        return line
    if form == "json":
        return compact({"log": line + "\n"})  # so each line has an escape
    time = f"2026-12-27T{clock(number)}.{number % 1000:03}{number * 7919 % 10**6:06}Z"
    stream = "stdout" if number % 20 else "stderr"
    return f"{time} {stream} F {line}" if form == "cri" else compact({"log": line + "\n", "stream": stream, "time": time})


def from_text(body):
    return [line.decode() for line in body.splitlines()]


def from_json(body):
    """Reads envelopes, the records of vlagent, or those of Fluent Bit, which keeps the newline of Docker."""
    return [one.get("payload") or one.get("_msg") or one["log"].removesuffix("\n") for one in map(json.loads, body.splitlines())]


def from_loki(body):
    return [value[1] for stream in json.loads(body)["streams"] for value in stream["values"]]


def from_otlp(body):
    parts = [body]
    for number in (1, 2, 2, 5, 1):  # resource_logs, scope_logs, log_records, body, string_value
        parts = [inner for part in parts for inner in protobuf_fields(part, number)]
    return [part.decode() for part in parts]


def protobuf_fields(message, number):
    """Yields the values of a length-delimited field."""
    at = 0

    def varint():
        nonlocal at
        value = 0
        for shift in range(0, 70, 7):
            value |= (message[at] & 0x7F) << shift
            at += 1
            if message[at - 1] < 0x80:
                break
        return value

    while at < len(message):
        field, wire = divmod(varint(), 8)
        if wire == 0:
            varint()
            continue
        size = varint() if wire == 2 else {1: 8, 5: 4}[wire]
        if field == number:
            yield message[at:at + size]
        at += size
