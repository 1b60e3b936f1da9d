#include "codec/syslog/message.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "base/ascii.h"
#include "base/saved_text.h"

namespace ph::syslog {
namespace {

constexpr std::array<std::string_view, 24> kFacilities = {"kern",   "user",   "mail",   "daemon", "auth",     "syslog",
                                                          "lpr",    "news",   "uucp",   "cron",   "authpriv", "ftp",
                                                          "ntp",    "audit",  "alert",  "clock",  "local0",   "local1",
                                                          "local2", "local3", "local4", "local5", "local6",   "local7"};
constexpr std::array<std::string_view, 8> kSeverities = {"emerg",   "alert",  "crit", "err",
                                                         "warning", "notice", "info", "debug"};
constexpr std::array<std::string_view, 12> kMonths = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                                      "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
/// Another word in this place is a host.
constexpr auto kZones = std::to_array<std::string_view>(
    {"UTC", "GMT", "WET", "WEST", "BST", "CET",  "CEST", "MET",  "MEST", "MEZ",  "MESZ", "EET",  "EEST", "MSK",
     "IST", "SGT", "HKT", "JST",  "KST", "AWST", "ACST", "ACDT", "AEST", "AEDT", "NZST", "NZDT", "SAST", "BRT",
     "AST", "ADT", "EST", "EDT",  "CST", "CDT",  "MST",  "MDT",  "PST",  "PDT",  "AKST", "AKDT", "HST"});
/// Applications write these words where a syslog header has its host or program.
constexpr auto kLevels = std::to_array<std::string_view>(
    {"trace",   "debug", "dbg",   "verbose", "info", "inf",      "information", "notice", "warn",  "wrn",
     "warning", "err",   "error", "severe",  "crit", "critical", "alert",       "emerg",  "fatal", "panic"});
constexpr size_t kWordMax = 255;

bool is_level(ByteView word) {
  return std::ranges::any_of(kLevels, [word](ByteView level) { return equal_ignoring_case(level, word); });
}

bool is_capital(char c) {
  return c >= 'A' && c <= 'Z';
}
bool in_host(char c) {
  return is_digit(c) || is_capital(c) || (c >= 'a' && c <= 'z') || c == '.' || c == '-' || c == '_' || c == ':';
}

/// Takes parts from the front of a text. A copy is a position to which a caller can return.
struct Scanner {
  ByteView rest;

  bool skip(ByteView text) {
    const bool there = rest.starts_with(text);
    if (there) rest.remove_prefix(text.size());
    return there;
  }
  bool skip_one_of(ByteView characters) {
    return !take([characters](char c) { return characters.contains(c); }, 1).empty();
  }
  template <class Predicate>
  ByteView take(Predicate belongs, size_t most = kWordMax) {
    size_t size = 0;
    for (most = std::min(most, rest.size()); size < most && belongs(rest[size]);) ++size;
    const ByteView taken = rest.substr(0, size);
    rest.remove_prefix(size);
    return taken;
  }
  bool digits(size_t least, size_t most) { return take(is_digit, most).size() >= least; }
  ByteView word() {
    return take([](char c) { return c != ' '; });
  }
  bool at_word_end() const { return rest.empty() || rest.starts_with(' '); }
  bool at_field_end() const { return at_word_end() || rest.starts_with(':'); }
  /// Takes `least` to `most` digits into `out`.
  bool number(size_t least, size_t most, int& out) {
    const ByteView taken = take(is_digit, most);
    out = 0;
    for (const char c : taken) out = out * 10 + (c - '0');
    return taken.size() >= least;
  }
  void spaces() {
    take([](char c) { return c == ' '; });
  }
  ByteView since(const Scanner& before) const { return before.rest.substr(0, before.rest.size() - rest.size()); }
};

// --- RFC 5424

/// Only '"', '\' and ']' have escapes; another backslash is text.
bool begins_with_escape(ByteView text) {
  return text.size() > 1 && text[0] == '\\' && ByteView("\"\\]").contains(text[1]);
}

bool take_value(Scanner& in, ByteView& value) {
  in.skip(" ");  // rsyslog accepts this space, too
  if (!in.skip("\"")) return false;
  const Scanner before = in;
  while (!in.rest.empty() && in.rest[0] != '"') in.rest.remove_prefix(begins_with_escape(in.rest) ? 2 : 1);
  value = in.since(before);
  return in.skip("\"");
}

bool take_data(Scanner& in, const ParameterFn* visit) {
  const auto in_name = [](char c) { return c != ' ' && c != '=' && c != ']' && c != '"'; };
  while (in.skip("[")) {
    const ByteView element = in.take(in_name);
    if (element.empty()) return false;
    if (visit && in.rest.starts_with(']')) (*visit)(element, {}, {});
    while (in.skip(" ")) {
      const ByteView name = in.take(in_name);
      ByteView value;
      if (name.empty() || !in.skip("=") || !take_value(in, value)) return false;
      if (visit) (*visit)(element, name, value);
    }
    if (!in.skip("]")) return false;
  }
  return true;
}

/// Returns true for the date and clock of RFC 3339, in one word.
bool is_timestamp(ByteView word) {
  Scanner in{word};
  return in.digits(4, 4) && in.skip("-") && in.rest.contains(':');
}

/// Returns true for seconds since 1970 with a fraction.
bool is_epoch_time(ByteView word) {
  Scanner in{word};
  return in.digits(9, 10) && in.skip(".") && in.digits(1, 9) && in.rest.empty();
}

/// Takes fields that are each followed by a space. Returns false if one is missing.
bool take_fields(Scanner& in, std::initializer_list<ByteView*> fields) {
  for (ByteView* field : fields) {
    const ByteView word = in.word();
    if (word.empty() || !in.skip(" ")) return false;
    if (word != "-") *field = word;
  }
  return true;
}

/// Returns false, and takes nothing, if "1 " is only the beginning of a text, as in "1 job has failed today". Any five
/// words have the form of the fields, so a header without valid structured data needs another sign.
bool take_version_1(Scanner in, Message& out) {
  Message found = out;
  if (!take_fields(in, {&found.time})) return false;
  Scanner at = in;
  // Meraki's devices write seconds since 1970, and end the header behind the program.
  if (is_epoch_time(found.time) && take_fields(at, {&found.host, &found.program})) {
    found.text = at.rest;
    out = found;
    return true;
  }
  if (!found.time.empty() && !is_timestamp(found.time)) return false;
  const bool whole = take_fields(at, {&found.host, &found.program, &found.pid, &found.message_id});
  Scanner behind = at;
  const bool valid = whole && (behind.skip("-") || (behind.rest.starts_with('[') && take_data(behind, nullptr)));
  if (const ByteView data = behind.since(at); valid && (behind.rest.empty() || behind.skip(" "))) {
    if (data != "-") found.data = data;
    at = behind;
  } else if (!whole || (!found.message_id.empty() && !std::ranges::all_of(found.pid, is_digit))) {
    if (found.time.empty()) return false;
    found = {.facility = out.facility, .severity = out.severity, .time = found.time};
    at = in;
  }
  found.text = without_utf8_mark(at.rest);
  out = found;
  return true;
}

// --- RFC 3164

struct TimeParts {
  int year = 0, month = 0, day = 0, hour = 0;  // year 0: missing
  ByteView minute_and_second, fraction;
  ByteView offset;  // from UTC; empty: unknown
};

bool take_clock(Scanner& in, TimeParts& out) {
  if (!in.number(1, 2, out.hour) || !in.skip(":")) return false;
  const Scanner before = in;
  if (!in.digits(2, 2) || !in.skip(":") || !in.digits(2, 2)) return false;
  out.minute_and_second = in.since(before);
  if (in.skip_one_of(".,")) out.fraction = in.take(is_digit);
  if (Scanner at = in; at.skip(".") && at.digits(1, 3)) in = at;  // Huawei numbers the messages of a millisecond
  return true;
}

/// Takes "Z", "+02", "+0200" or "+02:00".
ByteView take_offset(Scanner& in) {
  const Scanner before = in;
  if (Scanner hours = in; !in.skip("Z") && hours.skip_one_of("+-") && hours.digits(2, 2)) {
    Scanner minutes = hours;
    minutes.skip(":");
    in = minutes.digits(2, 2) ? minutes : hours;
  }
  return in.since(before);
}

void take_zone(Scanner& in, TimeParts& out) {
  out.offset = take_offset(in);
  Scanner at = in;
  if (!out.offset.empty() || !at.skip(" ")) return;
  const ByteView name = at.take(is_capital, 5), offset = take_offset(at);
  // "CRON: text" has the form of a zone, but Cisco's zones are followed by a mnemonic.
  const bool named = std::ranges::count(kZones, name) > 0 || (name.size() >= 2 && at.rest.starts_with(": %"));
  if (!at.at_field_end() || (name.empty() ? offset.empty() : !named)) return;
  out.offset = offset.empty() && (name == "UTC" || name == "GMT") ? "Z" : offset;
  in = at;
}

void take_year(Scanner& in, TimeParts& out) {
  Scanner at = in;
  int year = 0;
  if (out.year != 0 || !at.skip(" ") || !at.number(4, 4, year) || year < 1970 || year > 2099 || !at.at_field_end())
    return;
  out.year = year;
  in = at;
}

bool take_date(Scanner& in, TimeParts& out) {
  // Sophos writes 2026:12:26-10:00:00.
  if (Scanner iso = in; iso.number(4, 4, out.year) && iso.skip_one_of("-:") && iso.number(1, 2, out.month) &&
                        iso.skip_one_of("-:") && iso.number(1, 2, out.day) && iso.skip_one_of("T -")) {
    in = iso;
    return true;
  }
  out.year = 0;
  const auto year_and_space = [&] {
    int year = 0;
    if (Scanner at = in; at.number(4, 4, year) && at.skip(" ")) {
      out.year = year;
      in = at;
    }
  };
  year_and_space();
  const ByteView name = in.take(is_letter, 3);
  const auto month = std::ranges::find_if(kMonths, [name](ByteView each) { return equal_ignoring_case(each, name); });
  if (month == kMonths.end() || !in.skip(" ")) return false;
  out.month = static_cast<int>(month - kMonths.begin()) + 1;
  in.skip(" ");
  if (!in.number(1, 2, out.day) || !in.skip(" ")) return false;
  year_and_space();
  return true;
}

/// A year or zone after the clock must not be mistaken for a host.
bool take_time_parts(Scanner& in, TimeParts& out) {
  if (!take_date(in, out) || !take_clock(in, out)) return false;
  take_year(in, out);
  take_zone(in, out);
  if (in.rest.starts_with(" DST ")) in.skip(" DST");
  take_year(in, out);
  return in.at_field_end();
}

/// Takes nothing if there is no time. Cisco marks a clock that was never set with '*', and a lost NTP server with '.'.
bool take_time(Scanner& in, Message& out) {
  Scanner at = in;
  at.skip_one_of("*.");
  const Scanner before = at;
  if (TimeParts parts; !take_time_parts(at, parts)) return false;
  out.unsynchronized = in.rest.starts_with('*');
  out.time = at.since(before);
  in = at;
  return true;
}

void take_sequences(Scanner& in, Message& out) {
  for (Scanner at = in;; in = at) {
    const ByteView number = at.take(is_digit, 20);
    if (number.empty() || !at.skip(": ")) return;
    if (out.sequence.empty()) out.sequence = number;
  }
}

/// Takes "host: " only in front of a time or of Cisco's mnemonic, because "program: " has the same form.
void take_origin(Scanner& in, Message& out) {
  Scanner at = in;
  const ByteView name = at.take(in_host);
  if (name.size() < 2 || !name.ends_with(':') || !at.skip(" ")) return;
  Scanner ahead = at;
  Message ignored;
  take_sequences(ahead, ignored);
  const bool of_cisco = take_time(ahead, ignored) ? !out.sequence.empty() || ignored.unsynchronized ||
                                                        ahead.rest.starts_with(": %") || ahead.rest.starts_with(" %")
                                                  : ahead.rest.starts_with('%');
  if (!of_cisco) return;
  out.host = name.substr(0, name.size() - 1);
  in = at;
  take_sequences(in, out);
}

/// Takes "host RP/0/RSP0/CPU0:time:" of IOS XR, whose host is optional. The card becomes the message id.
bool take_card_and_time(Scanner& in, Message& out) {
  Scanner at = in;
  Message found = out;
  if (Scanner host = at; !host.take(in_host).empty() && host.rest.starts_with(' ')) {
    found.host = host.since(at);
    if (found.host.ends_with(':')) found.host.remove_suffix(1);
    at = host;
    at.spaces();
  }
  found.message_id = at.take([](char c) { return is_capital(c) || is_digit(c) || c == '/'; });
  if (std::ranges::count(found.message_id, '/') < 2 || !at.skip(":") || !take_time(at, found)) return false;
  at.spaces();
  at.take(is_capital, 5);  // a zone that is not known
  if (!at.skip(":")) return false;
  out = found;
  in = at;
  return true;
}

/// Takes "host %%01MODULE/4/BRIEF(l)[17]:" of Huawei and H3C, whose host may be any word.
bool take_host_and_module(Scanner& in, Message& out) {
  Scanner at = in;
  const ByteView host = at.rest.starts_with("%%") ? ByteView() : at.word();
  at.skip(" ");
  if (!at.skip("%%") || !at.digits(2, 2)) return false;
  const ByteView program = at.take([](char c) { return is_alnum_or(c, "/_-"); });
  if (std::ranges::count(program, '/') != 2) return false;
  if (at.skip("(") && (at.take(is_letter, 1).empty() || !at.skip(")"))) return false;
  const ByteView sequence = at.skip("[") ? at.take(is_digit) : ByteView();
  at.skip("]");
  if (!at.skip(":")) return false;
  at.skip(" ");
  out.host = host;
  out.program = program;
  out.sequence = sequence;
  in = at;
  return true;
}

/// Takes "program: " or "program[pid]: ".
bool take_tag(Scanner& in, Message& out) {
  Scanner at = in;
  at.skip("%");
  const ByteView program = at.take([](char c) { return c > ' ' && c != ':' && c != '[' && c != '=' && c != '"'; });
  ByteView pid;
  const bool has_pid = at.skip("[");
  if (has_pid) {
    pid = at.take([](char c) { return c != ']' && c != ' '; });
    if (!at.skip("]")) return false;
  }
  if (is_level(program) && !(has_pid && at.rest.starts_with(':'))) return false;
  if (program.empty() || (!at.skip(":") && !has_pid) || (!at.rest.empty() && !at.skip(" ") && !has_pid)) return false;
  out.program = program;
  out.pid = pid;
  in = at;
  return true;
}

/// Takes a name that is certainly no part of JSON, CSV or key=value.
ByteView take_program_name(Scanner& in) {
  if (in.rest.empty() || (!is_letter(in.rest[0]) && in.rest[0] != '/')) return {};
  return in.take([](char c) { return is_alnum_or(c, "._-/()@"); });
}

/// Takes the tag of "program:text". URLs, addresses of IPv6 and MAC, the formats CEF and LEEF, and Python's
/// "INFO:root:text" only look like it.
bool take_tight_tag(Scanner& in, Message& out) {
  Scanner at = in;
  const ByteView program = take_program_name(at);
  if (program.empty() || !at.skip(":") || at.rest.starts_with("//") || program == "CEF" || program == "LEEF" ||
      is_level(program))
    return false;
  const ByteView word = Scanner(in).word();
  if (std::ranges::count(word, ':') > 1 && word.find_first_not_of("0123456789abcdefABCDEF:.") >= word.find('%'))
    return false;
  out.program = program;
  in = at;
  return true;
}

/// Returns true for "2027-01-02 03:04:05", which applications write, and syslog daemons do not.
bool is_application_time(ByteView time) {
  return time.size() > 10 && time[4] == '-' && time.find(' ') <= 10;
}

/// Takes the tag of "program text". Only its place behind a host shows that it is one, so the host must be credible:
/// in "<14>Jan  2 03:04:05 INFO started the worker", "started" is no program.
void take_bare_tag(Scanner& in, Message& out) {
  if (is_application_time(out.time)) return;
  Scanner at = in;
  const ByteView program = take_program_name(at);
  if (program.empty() || is_level(program) || !at.at_word_end() || in.rest.starts_with("last message repeated")) return;
  at.skip(" ");
  out.program = program;
  in = at;
}

bool take_host(Scanner& in, Message& out) {
  Scanner at = in;
  const bool forwarded = at.skip("Message forwarded from ");  // by AIX, with a colon behind the host
  const ByteView name = at.take(in_host);
  if (name.empty() || name.ends_with(':') != forwarded || !at.at_word_end()) return false;
  at.skip(" ");
  at.skip(": ");
  // A machine may have the name "alert", but then a daemon's tag follows.
  Scanner ahead = at;
  if (Message tag; is_level(name) && (is_capital(name[0]) || !take_tag(ahead, tag) || tag.pid.empty())) return false;
  out.host = forwarded ? name.substr(0, name.size() - 1) : name;
  in = at;
  return true;
}

/// Where most senders write no host, a word is one only in front of a clear tag.
void take_unexpected_host(Scanner& in, Message& out) {
  Scanner at = in;
  Message found = out;
  if (!take_host(at, found) || !take_tag(at, found) || (out.time.empty() && found.pid.empty())) return;
  out = found;
  in = at;
}

/// Returns true if the header has the form of a maker of devices, which no other text has.
bool take_traditional(Scanner in, Message& out) {
  in.spaces();
  // Without a sequence number, Cisco's devices still write its colon.
  if (Scanner at = in; at.skip(":")) {
    Message found = out;
    at.spaces();
    take_sequences(at, found);
    take_origin(at, found);
    if (Scanner ahead = at; at.rest.starts_with('%') || take_time(ahead, found)) {
      out = found;
      in = at;
    }
  }
  take_sequences(in, out);
  const bool has_card = take_card_and_time(in, out);
  if (!has_card) take_origin(in, out);
  const bool host_expected = !has_card && take_time(in, out) && !in.skip(":");
  in.spaces();
  if (host_expected && take_host_and_module(in, out)) {
    out.text = in.rest;
    return true;
  }
  if (!take_tag(in, out) && !take_tight_tag(in, out) && out.host.empty()) {
    if (!host_expected) {
      if (out.sequence.empty()) take_unexpected_host(in, out);
    } else if (take_host(in, out) && !take_tag(in, out) && !take_tight_tag(in, out)) {
      take_bare_tag(in, out);
    }
  }
  out.text = in.rest;
  return has_card;
}

// --- lines without a priority

/// Returns true if all fields of RFC 5424 precede the text.
bool is_whole_version_1(Scanner in) {
  Message ignored;
  if (!take_time(in, ignored) || ignored.time.contains(' ')) return false;
  for (int field = 0; field < 4; ++field)
    if (!in.skip(" ") || in.word().empty()) return false;
  return in.skip(" ") && (in.skip("-") || (in.rest.starts_with('[') && take_data(in, nullptr))) && in.at_word_end();
}

/// Returns true for the tag of Cisco's devices, "%FACILITY-SEVERITY-MNEMONIC". `before` ends where the program begins.
bool is_mnemonic(ByteView before, ByteView program) {
  for (size_t i = 1; before.ends_with('%') && i + 2 < program.size(); ++i)
    if (program[i] == '-' && is_digit(program[i + 1]) && program[i + 2] == '-') return true;
  return false;
}

/// Returns true if the parts that take_traditional() has found in `line` are a header, and not the first words of an
/// application's line. A wrong "yes" removes these words from the text, and a wrong "no" only leaves the fields empty.
/// So the header must end with "program:" or "program[pid]:", and have one of these forms:
///
///   time                         host      pid        written by
///   Jan  2 03:04:05              optional  optional   RFC 3164, the files of syslog daemons
///   2027-01-02T03:04:05+01:00    needed    optional   rsyslog, syslog-ng, journalctl
///   any other                    needed    needed     "2027-01-02 03:04:05 request failed: x" has no pid
///   none                         none      needed     syslog(3) with LOG_PERROR
bool is_header(ByteView line, const Message& found) {
  if (found.program.empty()) return false;
  const auto program_at = static_cast<size_t>(found.program.data() - line.data());
  if (is_mnemonic(line.substr(0, program_at), found.program)) return true;
  const bool has_pid = !found.pid.empty(), has_host = !found.host.empty();
  Scanner end{line.substr(program_at + found.program.size() + (has_pid ? found.pid.size() + 2 : 0))};
  const bool ends_with_colon = end.skip(":") && end.at_word_end();
  if (!ends_with_colon || !std::ranges::all_of(found.pid, is_digit) || !is_word(found.program, "._-/()@") ||
      is_level(found.program) || is_level(found.host) || !found.sequence.empty())
    return false;
  if (found.time.empty()) return has_pid && program_at == 0;
  if (is_letter(found.time.front())) return true;
  Scanner time{found.time};
  TimeParts parts;
  const bool of_daemon = take_time_parts(time, parts) && !found.time.contains(' ') && parts.offset.size() > 1;
  return has_host && (has_pid || of_daemon);
}

/// An application that logs to syslog writes a priority, and then its own format, often with a time in front. In
/// "<14>2027-01-02 03:04:05 request failed: x", the first two words only look like a host and a program. So behind such
/// a time, the header must be as clear as one without a priority, or have a zone and a program.
bool is_application_line(ByteView line, const Message& found) {
  if (!is_application_time(found.time) || is_header(line, found)) return false;
  Scanner time{found.time};
  TimeParts parts;
  const bool has_zone = take_time_parts(time, parts) && !parts.offset.empty();
  return !has_zone || found.program.empty() || is_level(found.host) || is_level(found.program);
}

/// Returns true for "404: not found" and "items[3] is empty". Without a time, only "program:" or the mnemonic of Cisco
/// makes a header.
bool is_text_without_time(ByteView line, const Message& found) {
  if (!found.time.empty()) return false;
  if (found.program.empty()) return true;
  const auto program_at = static_cast<size_t>(found.program.data() - line.data());
  if (is_mnemonic(line.substr(0, program_at), found.program)) return false;
  const size_t end = program_at + found.program.size() + (found.pid.empty() ? 0 : found.pid.size() + 2);
  return !found.sequence.empty() || !line.substr(end).starts_with(':') || !std::ranges::all_of(found.pid, is_digit);
}

std::optional<Message> parse_without_priority(ByteView line) {
  Message out;
  if (Scanner in{line}; in.skip("1 ") && is_whole_version_1(in) && take_version_1(in, out)) return out;
  return take_traditional({line}, out) || is_header(line, out) ? std::optional(out) : std::nullopt;
}

}  // namespace

std::optional<Message> parse(ByteView bytes) {
  Scanner in{bytes};
  if (!in.skip("<")) return parse_without_priority(bytes);
  int priority = 0;
  if (!in.number(1, 3, priority) || !in.skip(">") || priority / std::ssize(kSeverities) >= std::ssize(kFacilities))
    return std::nullopt;
  Message out{.facility = static_cast<uint8_t>(priority / std::ssize(kSeverities)),
              .severity = static_cast<uint8_t>(priority % std::ssize(kSeverities))};
  if (Scanner at = in; at.skip("1 ") && take_version_1(at, out)) return out;
  if (take_traditional(in, out) || (!is_application_line(in.rest, out) && !is_text_without_time(in.rest, out)))
    return out;
  return Message{.facility = out.facility, .severity = out.severity, .text = in.rest};
}

std::string rfc3339_of(ByteView time, WallTime now) {
  Scanner in{time};
  TimeParts parts;
  if (!take_time_parts(in, parts) || parts.offset.empty()) return {};
  if (parts.year == 0) {
    const std::chrono::year_month_day today(std::chrono::floor<std::chrono::days>(now));
    const std::chrono::year_month latest = today.year() / today.month() + std::chrono::months(1);
    parts.year = int(latest.year()) - (static_cast<unsigned>(parts.month) > unsigned(latest.month()) ? 1 : 0);
  }
  return fmt::format("{:04}-{:02}-{:02}T{:02}:{}.{:0<9}{}", parts.year, parts.month, parts.day, parts.hour,
                     parts.minute_and_second, parts.fraction.substr(0, 9), parts.offset);
}

ByteView take_unescaped(ByteView& value) {
  if (begins_with_escape(value)) value.remove_prefix(1);
  const ByteView taken = value.substr(0, value.find('\\', 1));
  value.remove_prefix(taken.size());
  return taken;
}

void for_each_parameter(ByteView data, const ParameterFn& visit) {
  Scanner in{data};
  take_data(in, &visit);
}

std::string_view facility_name(const Message& message) {
  return kFacilities.at(message.facility);
}

std::string_view severity_name(const Message& message) {
  return kSeverities.at(message.severity);
}

}  // namespace ph::syslog
