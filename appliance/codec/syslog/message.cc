#include "codec/syslog/message.h"

#include <algorithm>
#include <array>

#include "base/ascii.h"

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
constexpr size_t kWordMax = 255;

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
  void spaces() {
    take([](char c) { return c == ' '; });
  }
  ByteView since(const Scanner& before) const { return before.rest.substr(0, before.rest.size() - rest.size()); }
};

// --- RFC 5424

/// Takes the rest of a quoted value. Only '"', '\' and ']' have escapes; another backslash is text.
bool take_value(Scanner& in, std::string* value) {
  while (!in.rest.empty()) {
    if (in.skip("\"")) return true;
    if (in.rest.size() > 1 && in.rest[0] == '\\' && ByteView("\"\\]").contains(in.rest[1])) in.rest.remove_prefix(1);
    if (value) value->push_back(in.rest[0]);
    in.rest.remove_prefix(1);
  }
  return false;
}

bool take_data(Scanner& in, const ParameterFn* visit) {
  const auto in_name = [](char c) { return c != ' ' && c != '=' && c != ']' && c != '"'; };
  std::string value;
  while (in.skip("[")) {
    const ByteView element = in.take(in_name);
    if (element.empty()) return false;
    if (visit && in.rest.starts_with(']')) (*visit)(element, {}, {});
    while (in.skip(" ")) {
      const ByteView name = in.take(in_name);
      value.clear();
      if (name.empty() || !in.skip("=\"") || !take_value(in, visit ? &value : nullptr)) return false;
      if (visit) (*visit)(element, name, value);
    }
    if (!in.skip("]")) return false;
  }
  return true;
}

/// Some devices send only a part of the header. The text then begins where the header stops being valid.
void take_version_1(Scanner in, Message& out) {
  for (ByteView* field : {&out.time, &out.host, &out.program, &out.pid, &out.message_id}) {
    // Meraki's devices write seconds since 1970, and end the header behind the program.
    if (field == &out.pid && !out.time.empty() && !out.time.contains('T')) break;
    Scanner at = in;
    const ByteView word = at.word();
    if (word.empty() || !at.skip(" ")) break;
    if (word != "-") *field = word;
    in = at;
  }
  Scanner at = in;
  const bool valid = at.skip("-") || (at.rest.starts_with('[') && take_data(at, nullptr));
  if (const ByteView data = at.since(in); valid && (at.rest.empty() || at.skip(" "))) {
    if (data != "-") out.data = data;
    in = at;
  }
  in.skip("\xEF\xBB\xBF");
  out.text = in.rest;
}

// --- RFC 3164

bool take_clock(Scanner& in) {
  return in.digits(1, 2) && in.skip(":") && in.digits(2, 2) && in.skip(":") && in.digits(2, 2) &&
         (!in.skip(".") || in.digits(1, 9));
}

/// A year or zone after the clock must not be mistaken for a host.
void take_year_and_zone(Scanner& in) {
  if (Scanner year = in;
      year.skip(" 20") && year.digits(2, 2) && (year.rest.starts_with(' ') || year.rest.starts_with(':')))
    in = year;
  Scanner zone = in;
  if (!zone.skip(" ")) return;
  const ByteView name = zone.take(is_capital, 5);
  // "CRON: text" has the same form, but Cisco's zones are followed by a mnemonic.
  if (name.size() >= 2 && (name == "UTC" || name == "GMT" ? zone.rest.starts_with(": ") : zone.rest.starts_with(": %")))
    in = zone;
}

bool take_date_and_clock(Scanner& in) {
  // Sophos writes 2026:12:26-10:00:00.
  if (Scanner iso = in; iso.digits(4, 4) && iso.skip_one_of("-:") && iso.digits(2, 2) && iso.skip_one_of("-:") &&
                        iso.digits(2, 2) && iso.skip_one_of("T -") && take_clock(iso)) {
    if (Scanner zone = iso;
        zone.skip("Z") || (zone.skip_one_of("+-") && zone.digits(2, 2) && (zone.skip(":"), zone.digits(2, 2))))
      iso = zone;
    in = iso;
    return true;
  }
  if (Scanner year = in; year.digits(4, 4) && year.skip(" ")) in = year;
  if (std::ranges::none_of(kMonths, [&](std::string_view month) { return in.skip(month); }) || !in.skip(" "))
    return false;
  in.skip(" ");
  if (!in.digits(1, 2) || !in.skip(" ")) return false;
  if (Scanner year = in; year.digits(4, 4) && year.skip(" ")) in = year;
  if (!take_clock(in)) return false;
  take_year_and_zone(in);
  return true;
}

/// Returns an empty view, and takes nothing, if there is no time. Cisco marks an unsynchronized clock with '*' or '.'.
ByteView take_time(Scanner& in) {
  Scanner at = in;
  if (!at.skip("*")) at.skip(".");
  const Scanner before = at;
  if (!take_date_and_clock(at) || !(at.rest.empty() || at.rest.starts_with(' ') || at.rest.starts_with(':'))) return {};
  in = at;
  return at.since(before);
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
  if (!ahead.rest.starts_with('%') && (out.sequence.empty() || take_time(ahead).empty())) return;
  out.host = name.substr(0, name.size() - 1);
  in = at;
  take_sequences(in, out);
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
  if (program.empty() || (!at.skip(":") && !has_pid) || (!at.rest.empty() && !at.skip(" ") && !has_pid)) return false;
  out.program = program;
  out.pid = pid;
  in = at;
  return true;
}

void take_host(Scanner& in, Message& out) {
  Scanner at = in;
  const ByteView name = at.take(in_host);
  if (name.empty() || name.ends_with(':') || !at.skip(" ")) return;
  at.skip(": ");
  out.host = name;
  in = at;
}

void take_traditional(Scanner in, Message& out) {
  in.spaces();
  take_sequences(in, out);
  take_origin(in, out);
  out.time = take_time(in);
  const bool host_follows = !out.time.empty() && !in.skip(":") && out.host.empty();
  in.spaces();
  if (!take_tag(in, out) && host_follows) {
    take_host(in, out);
    take_tag(in, out);
  }
  out.text = in.rest;
}

}  // namespace

std::optional<Message> parse(ByteView bytes) {
  Scanner in{bytes};
  if (!in.skip("<")) return std::nullopt;
  const ByteView digits = in.take(is_digit, 3);
  size_t priority = 0;
  for (const char c : digits) priority = priority * 10 + static_cast<size_t>(c - '0');
  if (digits.empty() || !in.skip(">") || priority / kSeverities.size() >= kFacilities.size()) return std::nullopt;
  Message out{.facility = static_cast<uint8_t>(priority / kSeverities.size()),
              .severity = static_cast<uint8_t>(priority % kSeverities.size())};
  if (in.skip("1 "))
    take_version_1(in, out);
  else
    take_traditional(in, out);
  return out;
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
