#include "core/intake/msgpack_lines.h"

#include <fmt/format.h>

#include <bit>
#include <cmath>

#include "base/base64.h"
#include "base/json_text.h"
#include "base/utf8.h"
#include "codec/event/event_time.h"
#include "core/intake/body_lines.h"
#include "core/intake/line_parts.h"
#include "core/intake/msgpack_token.h"

namespace ph::intake {
namespace {

using Kind = MsgpackToken::Kind;

constexpr int kMsgpackDepthMax = 256;
// Entries of Fluent Bit with these seconds enclose records that share attributes.
constexpr uint64_t kGroupBegins = UINT32_MAX, kGroupEnds = UINT32_MAX - 1;

template <class Real>
void append_msgpack_real(std::string& out, Real value) {
  if (!std::isfinite(value)) {
    append_json_string(out, std::isnan(value) ? "NaN" : value > 0 ? "Infinity" : "-Infinity");
    return;
  }
  const std::string digits = fmt::to_string(value);
  out += digits;
  if (digits.find_first_of(".e") == std::string::npos) out += ".0";
}

/// Masks decode a member with the name "base64".
void append_msgpack_bytes(std::string& out, const MsgpackToken& token) {
  if (const auto time = msgpack_time(token)) {
    event::append_time(out.append("\""), time->total_ns());
    return out.push_back('"');
  }
  out.push_back('{');
  if (token.kind == Kind::extension) out += fmt::format(R"("type":{},)", static_cast<int64_t>(token.number));
  out.append(R"("base64":")").append(security::base64_encode(token.bytes)).append("\"}");
}

/// Returns false if the token is a text, or no scalar.
bool append_msgpack_scalar(std::string& out, const MsgpackToken& token) {
  switch (token.kind) {
    case Kind::nil:
      out += "null";
      return true;
    case Kind::flag:
      out += token.number != 0 ? "true" : "false";
      return true;
    case Kind::natural:
      out += std::to_string(token.number);
      return true;
    case Kind::integer:
      out += std::to_string(static_cast<int64_t>(token.number));
      return true;
    case Kind::real32:
      append_msgpack_real(out, std::bit_cast<float>(static_cast<uint32_t>(token.number)));
      return true;
    case Kind::real64:
      append_msgpack_real(out, std::bit_cast<double>(token.number));
      return true;
    case Kind::binary:
    case Kind::extension:
      append_msgpack_bytes(out, token);
      return true;
    default:
      return false;
  }
}

/// Removes a whole value from the front of `from`, and returns false if there is none.
bool skip_msgpack_value(ByteView& from) {
  for (uint64_t left = 1; left > 0; --left) {
    const MsgpackToken token = take_msgpack_token(from);
    if (token.kind == Kind::invalid) return false;
    left += token.kind == Kind::map ? 2 * token.number : token.kind == Kind::array ? token.number : 0;
  }
  return true;
}

bool skip_msgpack_map(ByteView& from) {
  ByteView head = from;
  return take_msgpack_token(head).kind == Kind::map && skip_msgpack_value(from);
}

constexpr ByteView kPairAndTime("\x92\xD7\0", 3);

/// Returns true for the beginning of [[time, metadata], map], even if the rest is invalid.
bool begins_entry(ByteView text) {
  return text.starts_with('\x92') && text.substr(1).starts_with(kPairAndTime);
}

/// Returns the offset of the next entry of Fluent Bit behind the first byte, or the size of the text.
size_t next_entry(ByteView text) {
  const size_t at = text.find(kPairAndTime, 2);
  return at == ByteView::npos ? text.size() : at - (text[at - 1] == '\x92' ? 1 : 0);
}

/// The part of an entry of Fluent Bit before its maps.
struct EntryHead {
  MsgpackTime time;
  bool has_metadata = false;
  ByteView rest;
};

std::optional<EntryHead> entry_head(ByteView from) {
  const auto is_pair = [](const MsgpackToken& token) { return token.kind == Kind::array && token.number == 2; };
  if (!is_pair(take_msgpack_token(from))) return std::nullopt;
  const MsgpackToken first = take_msgpack_token(from);
  const auto time = msgpack_time(is_pair(first) ? take_msgpack_token(from) : first);
  if (!time) return std::nullopt;
  const EntryHead out{*time, is_pair(first), from};
  if (out.has_metadata && !skip_msgpack_map(from)) return std::nullopt;
  return take_msgpack_token(from).kind == Kind::map ? std::optional(out) : std::nullopt;
}

class MsgpackReader {
 public:
  MsgpackReader(ByteView body, const MsgpackOptions& options, BadRecords& bad)
      : size_(body.size()),
        rest_(body),
        line_max_(options.line_max),
        memory_max_(options.memory_max),
        filter_(options.filter),
        parts_(options.parts),
        bad_(bad) {}

  Result<Lines> read() {
    while (!rest_.empty()) {
      ByteView behind = rest_;
      const MsgpackToken head = take_msgpack_token(behind);
      // Each byte of ASCII is a valid number, so text would pass as one event for each character.
      if (head.kind != Kind::array && head.kind != Kind::map) {
        line_.clear();
        PH_TRY(skip_cut_record(rest_, malformed("a map or an array must begin here").error()));
        continue;
      }
      const bool is_batch = head.kind == Kind::array && !entry_head(rest_) && !begins_entry(rest_);
      if (is_batch) rest_ = behind;
      const unsigned cuts = cuts_;
      for (uint64_t left = is_batch ? head.number : 1; left > 0 && cuts == cuts_; --left) PH_TRY(read_record());
    }
    return lines_.take({});
  }

 private:
  static constexpr unsigned kCutsMax = 32;  // each can cost a search of the whole body; then the rest is one record

  std::unexpected<Error> malformed(std::string_view reason) const {
    return fail(errors::malformed, fmt::format("MessagePack, byte {}: {}", size_ - rest_.size() + 1, reason));
  }

  Result<> read_record() {
    line_.clear();
    const ByteView record = rest_;
    const auto entry = entry_head(rest_);
    const Result<> converted = entry                 ? read_entry(*entry)
                               : begins_entry(rest_) ? Result<>(malformed("the entry is incomplete"))
                                                     : append_value(line_, 0);
    if (converted && line_.empty()) return {};
    ++records_;
    if (parts_memory_ + lines_.memory() + kLetterWeight * bad_.lines.size() + line_.size() > memory_max_)
      return too_many_line_bytes(memory_max_);
    if (parts_ && lines_.memory() >= kPartBytes) end_part();
    if (!converted) return skip_bad_record(record, converted.error());
    if (line_.size() > line_max_)
      bad_.add(line_, [this] { return long_event(records_, line_max_); });
    else
      lines_.add(line_.append("\n"), {.time_ns = entry ? std::optional(entry->time.total_ns()) : std::nullopt});
    return {};
  }

  void end_part() {
    parts_memory_ += lines_.memory();
    Lines& part = parts_->emplace_back(lines_.take({}));
    part.text = Slice(std::string(part.text.view()));  // without its spare capacity
  }

  /// Appends a key or a text. A record that is longer than a dead letter is lost, so its conversion ends there.
  Result<> append_text(std::string& out, ByteView text) const {
    if (append_json_string_within(out, text, BadRecords::kRecordBytesMax)) return {};
    return long_event(records_ + 1, line_max_);
  }

  /// Continues behind the record at the front of `from`, which cannot be converted.
  Result<> skip_bad_record(ByteView from, const Error& fault) {
    ByteView behind = from;
    if (!skip_msgpack_value(behind)) return skip_cut_record(from, fault);
    const ByteView record = from.substr(0, from.size() - behind.size());
    if (next_entry(record) < record.size()) return skip_cut_record(from, fault);
    set_aside(from, record.size(), fault);
    return {};
  }

  /// The same for a record without an end. Only the entries of Fluent Bit have a beginning that a search can find.
  Result<> skip_cut_record(ByteView from, const Error& fault) {
    const size_t size = ++cuts_ > kCutsMax ? from.size() : next_entry(from);
    // It may contain good records, so its sender must not get an acknowledgement if it is lost.
    if (size > BadRecords::kRecordBytesMax / 2) return std::unexpected(fault);
    set_aside(from, size, fault);
    return {};
  }

  /// Masks cannot find a member in MessagePack, so a route with filters keeps only the part that has become JSON.
  void set_aside(ByteView from, size_t size, const Error& fault) {
    if (!filter_) line_ = R"({"base64":")" + security::base64_encode(from.substr(0, size)) + "\"}";
    bad_.add(line_, [&] { return std::unexpected(fault); });
    rest_ = from.substr(size);
  }

  /// Leaves no line for the markers of a group.
  Result<> read_entry(const EntryHead& head) {
    rest_ = head.rest;
    std::string metadata;
    if (head.has_metadata) PH_TRY(append_value(metadata, 1));
    PH_ASSIGN(const bool has_date, append_map(line_, take_msgpack_token(rest_).number, 0));
    if (head.time.seconds == kGroupBegins || head.time.seconds == kGroupEnds) {
      group_ = head.time.seconds == kGroupBegins ? line_ : "";
      line_.clear();
      return {};
    }
    const auto prepend = [this](ByteView name, ByteView value) {
      if (!value.empty() && value != "{}")
        line_.insert(1, fmt::format(R"("{}":{}{})", name, value, line_ == "{}" ? "" : ","));
    };
    prepend("__metadata", metadata);
    prepend("__group", group_);
    if (!has_date) prepend("date", fmt::format("{}.{:09}", head.time.seconds, head.time.nanoseconds));
    return {};
  }

  /// Returns true if a mask needs both the key and the value, between which {"base64": would stand.
  bool masks_member(ByteView key, ByteView bytes) const {
    const auto masked = [this](const std::string& text) { return filter_->mask(text).masked.value_or(text); };
    std::string name, value;
    append_json_string(name, key);
    append_json_string(value, bytes);
    return masked("{" + name + ":" + value + "}") != "{" + masked(name) + ":" + masked(value) + "}";
  }

  Result<> append_value(std::string& out, int depth, ByteView key = {}) {
    if (depth > kMsgpackDepthMax) return malformed("values are nested too deeply");
    MsgpackToken token = take_msgpack_token(rest_);
    if (out.size() + token.bytes.size() > BadRecords::kRecordBytesMax) return long_event(records_ + 1, line_max_);
    if (filter_ && token.kind == Kind::binary && !key.empty() && !is_utf8(token.bytes) &&
        masks_member(key, token.bytes))
      token.kind = Kind::text;
    const bool lossy = filter_ && token.kind == Kind::text && !is_utf8(token.bytes);
    const auto masked = lossy ? filter_->mask(token.bytes).masked : std::nullopt;
    if (masked) token.bytes = *masked;
    if (token.kind == Kind::text || (token.kind == Kind::binary && is_utf8(token.bytes)))
      return append_text(out, token.bytes);
    if (append_msgpack_scalar(out, token)) return {};
    if (token.kind == Kind::invalid) return malformed("the value is invalid or incomplete");
    if (token.kind == Kind::map) {
      PH_TRY(append_map(out, token.number, depth));
      return {};
    }
    out.push_back('[');
    for (uint64_t i = 0; i < token.number; ++i) PH_TRY(append_value(out.append(i > 0 ? "," : ""), depth + 1));
    out.push_back(']');
    return {};
  }

  /// Returns true if the map has the key "date".
  Result<bool> append_map(std::string& out, uint64_t pairs, int depth) {
    bool has_date = false;
    out.push_back('{');
    for (uint64_t i = 0; i < pairs; ++i) {
      const MsgpackToken key = take_msgpack_token(rest_);
      const bool has_bytes = key.kind == Kind::text || key.kind == Kind::binary || key.kind == Kind::extension;
      std::string other;
      if (!has_bytes && !append_msgpack_scalar(other, key)) return malformed("a key must be a whole string or number");
      PH_TRY(append_text(out.append(i > 0 ? "," : ""), has_bytes ? key.bytes : ByteView(other)));
      has_date = has_date || key.bytes == "date";
      PH_TRY(append_value(out.append(":"), depth + 1, key.bytes));
    }
    out.push_back('}');
    return has_date;
  }

  const size_t size_;
  ByteView rest_;
  const size_t line_max_;
  const size_t memory_max_;
  const filter::Filter* const filter_;
  std::vector<Lines>* const parts_;
  size_t parts_memory_ = 0;
  BadRecords& bad_;
  LinesBuilder lines_;
  uint64_t records_ = 0;
  unsigned cuts_ = 0;  // bad records without an end
  std::string line_;
  std::string group_;  // the attributes of the open group, as JSON
};

}  // namespace

Result<Lines> msgpack_lines(ByteView body, const MsgpackOptions& options, BadRecords& bad) {
  return MsgpackReader(body, options, bad).read();
}

}  // namespace ph::intake
