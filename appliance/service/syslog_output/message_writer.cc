#include "service/syslog_output/message_writer.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <optional>

#include "base/ascii.h"
#include "base/hashed_name.h"
#include "base/json_text.h"
#include "base/result.h"
#include "base/utf8.h"
#include "base/utf8_cut.h"
#include "codec/event/event_time.h"
#include "codec/event/line_table.h"
#include "codec/event/original_text.h"
#include "codec/event/otlp_hints.h"
#include "codec/event/passed_nodes.h"
#include "codec/event/source.h"
#include "codec/json/scan.h"
#include "codec/syslog/message.h"

namespace ph::relay {
namespace {

using settings::SyslogFraming;

constexpr size_t kHostMax = 255, kApplicationMax = 48;  // RFC 5424, section 6
// 32473 is the enterprise number for documentation (RFC 5612), because the project has none of its own.
constexpr ByteView kDataElement = "[posthouse@32473";
constexpr size_t kParameterMax = 255;
constexpr unsigned kSeverities = 8, kFacilities = 24;
constexpr unsigned kCritical = 2, kError = 3, kWarning = 4, kInfo = 6, kDebug = 7;

struct Header {
  unsigned facility = 1;  // user
  unsigned severity = kInfo;
  std::string time;
  std::string host;
  std::string application;
};

/// Returns a field of the header, which has only printable ASCII without spaces.
std::string header_field(ByteView text, size_t size_max) {
  std::string out(text.substr(0, size_max));
  std::ranges::replace_if(out, [](unsigned char c) { return c <= ' ' || c > '~'; }, '_');
  return out.empty() ? "-" : out;
}

/// A server that expects newlines usually expects RFC 3164, too, and would take the version of RFC 5424 for the
/// program. It therefore gets the older header with the newer time, which rsyslog also forwards.
std::string text_of(const Header& header, SyslogFraming framing, ByteView data) {
  const unsigned priority = header.facility * kSeverities + header.severity;
  if (framing == SyslogFraming::newline)
    return fmt::format("<{}>{} {} {}: ", priority, header.time, header.host, header.application);
  // No process id or message id.
  return fmt::format("<{}>1 {} {} {} - - {} ", priority, header.time, header.host, header.application, data);
}

/// Writes the context as structured data (RFC 5424, 6.3). A part that would exceed `size_max` is left out.
void write_data(std::string& out, const envelope::Context& context, size_t size_max) {
  out = kDataElement;
  context.for_each([&](const envelope::PartRow& row, ByteView whole) {
    if (row.syslog != envelope::InSyslog::data) return;
    const size_t before = out.size();
    const ByteView value = beginning(whole, kParameterMax);
    const bool valid = is_utf8(value);
    out.append(" ").append(row.name).append("=\"");
    for (const char c : value) {
      const auto byte = static_cast<unsigned char>(c);
      if (c == '"' || c == '\\' || c == ']') out.push_back('\\');
      out.push_back(byte < ' ' || (byte > '~' && !valid) ? '_' : c);
    }
    out.push_back('"');
    if (out.size() >= size_max) out.resize(before);
  });
  out.push_back(']');
}

std::optional<unsigned> number_below(ByteView text, unsigned limit) {
  unsigned number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  return error == std::errc() && number < limit ? std::optional(number) : std::nullopt;
}

/// Sets the priority of a line from the syslog input. The facility is no field, but format = "json" has it.
void use_syslog_priority(Header& header, ByteView severity, ByteView line) {
  JsonMember facility{"facility"};
  scan_json(line, {&facility, 1});
  for (uint8_t number = 0; number < kSeverities; ++number)
    if (syslog::severity_name({.severity = number}) == severity) header.severity = number;
  for (uint8_t number = 0; number < kFacilities; ++number)
    if (syslog::facility_name({.facility = number}) == between_quotes(facility.value)) header.facility = number;
}

/// OpenTelemetry has four numbers each for trace, debug, info, warn, error and fatal. Fatal does not become emerg,
/// because servers print that on all terminals.
void use_record_priority(Header& header, ByteView line) {
  static constexpr std::array kOfRange = {kDebug, kDebug, kInfo, kWarning, kError, kCritical};
  JsonMember member{"severity_number"};
  scan_json(line, {&member, 1});
  if (const unsigned number = number_below(member.value, 4 * kOfRange.size() + 1).value_or(0); number > 0)
    header.severity = kOfRange.at((number - 1) / 4);
}

void use_journal_priority(Header& header, ByteView line) {
  std::array<JsonMember, 2> members = {{{"PRIORITY"}, {"SYSLOG_FACILITY"}}};
  scan_json(line, members);
  header.severity = number_below(between_quotes(members[0].value), kSeverities).value_or(header.severity);
  header.facility = number_below(between_quotes(members[1].value), kFacilities).value_or(header.facility);
}

/// Replaces each part of the header that the event has itself. The source decides how the line is read, not its text.
Header own_header(Header header, const post::Piece& one, const event::Details& details) {
  const auto field = [&details](ByteView name) { return event::field_value(details.fields, name); };
  if (details.time_ns) {
    header.time.clear();
    event::append_time(header.time, *details.time_ns);
    header.time.erase(header.time.size() - 4, 3);  // RFC 5424 permits microseconds
  }
  if (const ByteView host = field("host").empty() ? field(event::kPeerField) : field("host"); !host.empty())
    header.host = header_field(host, kHostMax);
  if (!field("program").empty()) header.application = header_field(field("program"), kApplicationMax);
  if (!field("severity").empty())
    use_syslog_priority(header, field("severity"), one.line());
  else if (!field(event::kOtlpField).empty())
    use_record_priority(header, one.line());
  else if (one.entry->block.category == "journal")
    use_journal_priority(header, one.line());
  return header;
}

/// The header of a message of the syslog input with format = "raw".
struct ReceivedHeader {
  std::string text;  // for the server
  size_t size = 0;   // in the line
};

/// A received message leaves unchanged, because a SIEM has parsers for the headers of each vendor, and because a time
/// without a zone has no other form. But a server attributes a message without a host to the node that has relayed it,
/// so such a message gets its sender's address, as RFC 3164, 4.3.2 demands of a relay.
std::optional<ReceivedHeader> received_header(ByteView line, ByteView fields, const Header& common) {
  constexpr size_t kTraditionalTime = 15;  // "Jan  5 12:00:00"
  const ByteView severity = event::field_value(fields, "severity"),
                 peer = event::field_value(fields, event::kPeerField);
  const auto message = severity.empty() ? std::nullopt : syslog::parse(line);
  if (!message || syslog::severity_name(*message) != severity) return std::nullopt;
  const size_t size = message->text.empty() ? line.size() : static_cast<size_t>(message->text.data() - line.data());
  const size_t begin = line.starts_with('<') ? std::min(line.find('>') + 1, size) : 0;
  std::string rest(line.substr(begin, size - begin));
  // A masked host has no form that the parser knows, but it is in the fields.
  if (message->host.empty() && event::field_value(fields, "host").empty() && !peer.empty()) {
    const std::string host = header_field(peer, kHostMax);
    const size_t time_end = rest.starts_with("1 ") ? rest.find(' ', 2) : std::string::npos;
    if (time_end != std::string::npos && rest.compare(time_end, 3, " - ") == 0)
      rest.replace(time_end + 1, 1, host);
    else if (message->time.size() == kTraditionalTime && rest.starts_with(std::string(message->time) + ' '))
      rest.insert(kTraditionalTime, " " + host);
    else
      rest.insert(0, common.time + " " + host + " ");
  }
  return ReceivedHeader{std::string(begin > 0 ? line.substr(0, begin) : "<13>") + rest, size};  // RFC 3164, 4.3.3
}

/// Servers end a message at a newline or a zero byte, so the rest of such a text could pose as another message.
std::string without_delimiters(ByteView text) {
  std::string out;
  for (const char c : text) out.append(c == '\n' ? "#012" : c == '\0' ? "#000" : ByteView(&c, 1));
  return out;
}

bool has_delimiters(ByteView text) {
  return text.contains('\n') || text.contains('\0');
}

}  // namespace

std::string syslog_application_name(ByteView category) {
  // Servers also end a name at '/', ':' and '['.
  if (category.size() <= kApplicationMax && category != "-" && is_word(category, "._-")) return std::string(category);
  std::string out(category);
  std::ranges::replace_if(out, [](const char& c) { return !is_word(ByteView(&c, 1), "._-"); }, '_');
  return hashed_name(out, category, kApplicationMax);
}

std::string SyslogMessageWriter::frames_of(const post::Request& request) const {
  const SyslogFraming framing = options_.format.framing;
  std::string out, buffer;
  envelope::ContextText data;
  const auto write = [this](std::string& text, const envelope::Context& context) {
    write_data(text, context, options_.message_max / 2);
  };
  for (const post::Piece& piece : request.pieces) {
    const event::Block& block = piece.entry->block;
    // The node of an adopted event is its relay. The site still tells where the event is from.
    const ByteView first = event::marks_of(block).substr(0, event::NodeMark::kIdSize);
    const bool relayed = !event::NodeMark(block.id.origin).text().starts_with(first);
    const ByteView node = relayed ? ByteView() : envelope::node_of(block, options_.here);
    const Header common{
        .time = to_rfc3339(block.accepted_at),
        .host = header_field(node.empty() ? envelope::site_of(block, options_.here.site) : node, kHostMax),
        .application = syslog_application_name(block.category)};
    const auto data_of = [&](ByteView fields) {
      return options_.envelopes ? ByteView("-") : data.of(block, options_.here, fields, write);
    };
    const bool headers_differ = block.table || block.category == "journal";
    const std::string common_text = headers_differ ? std::string() : text_of(common, framing, data_of({}));
    std::optional<envelope::Envelope> envelope;
    if (options_.envelopes) envelope.emplace(block, options_.here);
    post::for_each_event(piece, [&](const post::Piece& one) {
      buffer.clear();
      if (envelope) envelope->append(buffer, one.offset);
      const event::Details details = event::details_at(block, one.offset);
      const ByteView text = envelope ? ByteView(buffer) : event::original_text(one.line(), details.fields, buffer);
      if (!headers_differ) return append_frames(out, common_text, text);
      const auto received = envelope ? std::nullopt : received_header(text, details.fields, common);
      // A header must leave room for text.
      if (received && received->text.size() <= options_.message_max / 2 && !has_delimiters(received->text))
        return append_frames(out, received->text, text.substr(received->size));
      append_frames(out, text_of(own_header(common, one, details), framing, data_of(details.fields)), text);
    });
  }
  return out;
}

/// A server cannot refuse a message. If one is too long, syslog-ng closes the connection, and rsyslog loses the framing
/// of all later ones. So a long text is split, and each part has the header.
void SyslogMessageWriter::append_frames(std::string& out, ByteView header, ByteView text) const {
  PH_ASSERT(header.size() < options_.message_max, "a message has room for text");
  const size_t room = options_.message_max - header.size();
  const bool newlines = options_.format.framing == SyslogFraming::newline;
  std::string escaped;
  if (newlines && has_delimiters(text)) text = escaped = without_delimiters(text);
  do {
    ByteView part = text.substr(0, room);
    if (part.size() < text.size()) part.remove_suffix(cut_character_size(part));
    if (!newlines) out.append(std::to_string(header.size() + part.size())).push_back(' ');
    out.append(header).append(part).append(newlines ? "\n" : "");
    text.remove_prefix(part.size());
  } while (!text.empty());
}

}  // namespace ph::relay
