// body_size_test.cc compares the constants with real bodies.
#include "core/http_output/body_size.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstdint>
#include <cstring>
#include <optional>
#include <utility>

#include "base/utf8.h"
#include "core/http_output/outgoing.h"

namespace ph::post {
namespace {

// Names, punctuation, ids and times of one event.
constexpr size_t kEnvelopeRest = 280;
constexpr size_t kLokiEntryRest = 84;
constexpr size_t kDocumentRest = 250;
constexpr size_t kRecordRest = 210;
// Likewise of other parts.
constexpr size_t kMessageRest = 48;  // of an MQTT message, beyond a line
constexpr size_t kPropertiesRest = 128;
constexpr size_t kMemberRest = 16;        // of a part of the context or a label, beyond its name
constexpr size_t kGroupRest = 128;        // of a stream of Loki or a resource of OTLP
constexpr size_t kQuotesOfEnvelope = 96;  // which Loki's line escapes

/// The bytes that an encoding adds to each byte of a text.
struct Growth {
  std::array<uint8_t, 3> special;
  uint8_t of_special;
  uint8_t of_control;  // unless it is special
};

constexpr Growth kEscaped = {{'"', '\\', '\n'}, 1, 5};
constexpr Growth kEscapedTwice = {{'"', '\\', '\n'}, 3, 6};
/// A line of the OTLP input becomes a record again, in which each short value can have a tag, a length and 10 bytes.
constexpr Growth kAsRecord = {{',', '[', '{'}, 12, 0};

/// Checks the characters that begin in a part of a text, and end before its end.
bool is_utf8_part(ByteView text, size_t first, size_t last) {
  const auto character_at = [text](size_t at) {
    for (int back = 0; back < 3 && at > 0 && at < text.size() && (text[at] & 0xC0) == 0x80; ++back) --at;
    return at;
  };
  first = character_at(first);
  return is_utf8(text.substr(first, character_at(last) - first));
}

/// Returns the size of an encoded text; nullopt if it is no UTF-8. Each byte of each event passes here, 16 at a time.
std::optional<size_t> utf8_size(ByteView text, const Growth& growth) {
  using Bytes = uint8_t __attribute__((vector_size(16)));
  using Pairs = uint16_t __attribute__((vector_size(16)));
  using Words = uint64_t __attribute__((vector_size(16)));
  constexpr size_t kStepBytes = 21 * sizeof(Bytes);  // a lane overflows after 21 times the largest growth
  const Bytes none{}, first = none + growth.special[0], second = none + growth.special[1],
                      third = none + growth.special[2], of_special = none + growth.of_special,
                      of_control = none + growth.of_control;
  size_t size = text.size();
  std::array<char, kStepBytes> padded;
  for (size_t at = 0; at < text.size(); at += kStepBytes) {
    const size_t bytes = std::min(kStepBytes, text.size() - at);
    const char* data = text.data() + at;
    if (bytes % sizeof(Bytes) != 0) {
      padded.fill(' ');
      data = static_cast<const char*>(std::memcpy(padded.data(), data, bytes));
    }
    Bytes added{}, all{};
    for (const char* const end = data + bytes; data < end; data += sizeof(Bytes)) {
      Bytes lanes;
      std::memcpy(&lanes, data, sizeof lanes);
      const auto special = (lanes == first) | (lanes == second) | (lanes == third);
      added += (special & of_special) | (((lanes & 0xE0) == 0) & ~special & of_control);
      all |= lanes;
    }
    const auto halves = std::bit_cast<Pairs>(added);
    const auto sums = std::bit_cast<Words>((halves & 0xFF) + (halves >> 8));
    size += (sums[0] + sums[1]) * 0x0001'0001'0001'0001 >> 48;  // the sum of four numbers of 16 bits
    const auto high = std::bit_cast<Words>(all & 0x80);
    if ((high[0] | high[1]) != 0 && !is_utf8_part(text, at, at + bytes)) return std::nullopt;
  }
  return size;
}

size_t text_size(ByteView text, const Growth& growth) {
  if (const auto size = utf8_size(text, growth)) return *size;
  // Such a text becomes base64, or gets three bytes for each wrong one.
  size_t size = text.size() + text.size() / 3 + 4;
  for (const char c : text) {
    const auto byte = static_cast<uint8_t>(c);
    if (std::ranges::count(growth.special, byte) > 0)
      size += growth.of_special;
    else if (byte < ' ')
      size += growth.of_control;
    else if (byte >= 0x80)
      size += 2;
  }
  return size;
}

class Sum {
 public:
  explicit Sum(const BodyOptions& options)
      : options_(options),
        here_(options.here()),
        loki_(options.format == Format::loki),
        otlp_(options.format == Format::otlp),
        growth_(loki_ && options.envelopes ? kEscapedTwice : kEscaped) {}

  void add(const Piece& piece) {
    const event::Block& block = piece.entry->block;
    total_ += piece.events * rest_of(block);
    const std::optional<size_t> lines = size_of_lines(piece);
    total_ += lines.value_or(0);
    if (lines && !block.table) return add_context(block, {}, piece.events);
    for_each_outgoing(piece, 0, [&](const Outgoing& one) {
      if (!lines) total_ += size_of_event(one.line());
      add_context(block, one.details().fields, 1);
    });
  }

  size_t total() const { return total_; }

 private:
  size_t size_of(ByteView text) const { return text_size(text, growth_); }

  size_t size_of_event(ByteView text) const {
    return !otlp_ ? size_of(text) : text.contains('{') ? text_size(text, kAsRecord) : text.size();
  }

  /// Returns the sum of size_of_event() in one pass; nullopt if the events need a look each.
  std::optional<size_t> size_of_lines(const Piece& piece) const {
    if (piece.entry->block.kind != event::BlockKind::lines) return std::nullopt;
    const ByteView text = piece.entry->text.view().substr(piece.offset, piece.size);
    if (otlp_) return text.contains('{') ? std::nullopt : std::optional(text.size() - piece.events);
    const auto size = utf8_size(text, growth_);
    return size ? std::optional(*size - piece.events * (1 + growth_.of_special)) : std::nullopt;  // less the newlines
  }

  /// Returns the size of an event without its text and context.
  size_t rest_of(const event::Block& block) const {
    if (otlp_) return kRecordRest + envelope::kIdHashBytes;
    size_t size = loki_                                      ? kLokiEntryRest
                  : options_.format == Format::elasticsearch ? kDocumentRest + envelope::kIdHashBytes
                                                             : 0;
    if (!options_.envelopes) return size;
    size += kEnvelopeRest + envelope::kIdHashBytes + (loki_ ? kQuotesOfEnvelope : 0);
    if (block.kind == event::BlockKind::message) size += kMessageRest;
    return block.properties.empty() ? size : size + kPropertiesRest + 2 * size_of(block.properties);
  }

  size_t size_of(const envelope::Context& context) const {
    size_t size = 0;
    context.for_each([&](const envelope::PartRow& row, ByteView value) {
      size += kMemberRest + (otlp_ ? row.otlp_key : row.name).size() + size_of(value);
    });
    return size;
  }

  /// Returns true if a stream of Loki or a resource of OTLP has this part once for all of its events.
  bool is_shared(const envelope::PartRow& row) const {
    return loki_ ? options_.is_label(row) : otlp_ && row.otlp == envelope::InOtlp::resource;
  }

  /// Loki gets a second stream for replaced times, and OTLP can have the node a second time, as the host.
  size_t group_size(const envelope::Context& shared) const {
    size_t size = kGroupRest + size_of(shared);
    for (const auto& [name, value] : options_.labels) size += kMemberRest + name.size() + size_of(value);
    return loki_ ? 2 * size : otlp_ ? size + size_of(shared[envelope::Part::node]) : 0;
  }

  void add_context(const event::Block& block, ByteView fields, uint64_t events) {
    if (events > 0 && (block_ != &block || fields_ != fields.data())) {
      block_ = &block;
      fields_ = fields.data();
      const envelope::Context all(block, here_, fields);
      context_size_ = size_of(all.only([this](const auto& row) { return options_.envelopes || !is_shared(row); }));
      const envelope::Context shared = all.only([this](const auto& row) { return is_shared(row); });
      if (std::exchange(shared_, shared) != shared) total_ += group_size(shared);
    }
    total_ += events * context_size_;
  }

  const BodyOptions& options_;
  const envelope::Here here_;
  const bool loki_;
  const bool otlp_;
  const Growth& growth_;
  const event::Block* block_ = nullptr;  // of the previous event, like the next three members
  const char* fields_ = nullptr;
  std::optional<envelope::Context> shared_;
  size_t context_size_ = 0;
  size_t total_ = 0;
};

}  // namespace

size_t body_size(std::span<const Piece> pieces, const BodyOptions& options) {
  if (options.format == Format::lines && !options.envelopes) {
    size_t size = 0;
    for (const Piece& piece : pieces) size += piece.size + (piece.entry->block.kind == event::BlockKind::message);
    return size;
  }
  Sum sum(options);
  for (const Piece& piece : pieces) sum.add(piece);
  return sum.total();
}

}  // namespace ph::post
