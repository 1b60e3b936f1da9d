// Outgoing: one event of a request with the time that the server gets, and the parts of a body that the formats share.
// The request must outlive all of these. Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "codec/event/line_table.h"
#include "codec/event/original_text.h"
#include "core/http_output/format.h"

namespace ph::post {

inline constexpr int64_t kMillisecondNs = 1'000'000;
inline constexpr int64_t kSecondNs = 1000 * kMillisecondNs;

struct Outgoing {
  const Piece* piece = nullptr;
  uint32_t offset = 0;  // in the text of the entry
  uint32_t size = 0;    // without a newline
  uint32_t row = 0;     // in the table, if the block has one
  uint32_t index = 0;   // in the piece
  uint32_t place = 0;   // in the request
  bool has_own_time = false;
  bool replaced = false;  // the server refuses the original time
  int64_t time_ns = 0;

  const Entry& entry() const { return *piece->entry; }
  const event::Block& block() const { return piece->entry->block; }
  ByteView line() const { return {entry().text.data() + offset, size}; }
  event::Details details() const { return block().table ? block().table->details(row) : event::Details{}; }
  /// Returns the text for a format that can carry newlines. It may lie in `buffer`.
  ByteView text(std::string& buffer) const { return event::original_text(line(), details().fields, buffer); }
  uint64_t position() const { return block().id.first + (block().table ? block().table->position(row) : offset); }
  int64_t accepted_ns() const { return piece->time_ns + index; }
  int64_t original_ns() const { return details().time_ns.value_or(accepted_ns()); }
};

/// Calls visit(event) for each event. `place`: of the first one.
template <class Visit>
void for_each_outgoing(const Piece& piece, uint32_t place, const Visit& visit) {
  const Entry& entry = *piece.entry;
  const event::LineTable* const table = entry.block.table.get();
  Outgoing one{.piece = &piece, .offset = static_cast<uint32_t>(piece.offset), .place = place};
  if (table) one.row = static_cast<uint32_t>(table->line_at_offset(piece.offset));
  for (; one.index < piece.events; ++one.index, ++one.row, ++one.place, one.offset += one.size + 1) {
    size_t end = entry.text.size();
    if (entry.block.kind == event::BlockKind::lines)
      end = table ? table->offset(one.row + 1) - 1 : entry.text.view().find('\n', one.offset);
    one.size = static_cast<uint32_t>(end - one.offset);
    const std::optional<int64_t> own = one.details().time_ns;
    one.has_own_time = own.has_value();
    one.time_ns = own.value_or(one.accepted_ns()) + (entry.shifts.empty() ? 0 : entry.shifts[one.row]);
    visit(one);
  }
}

/// The events of one stream of Loki. The other formats have one group, without labels.
struct Group {
  std::string labels;  // members of a JSON object
  std::vector<Outgoing> events;
};
std::vector<Group> groups_of(const Request& request, const BodyOptions& options);

/// Makes the texts that consecutive events share only once. A result is valid until the next call.
class SharedTexts {
 public:
  explicit SharedTexts(const BodyOptions& options) : options_(options), here_(options.here()) {}

  /// Returns the id that the envelope of the event would have.
  ByteView id(const Outgoing& one);
  /// These three return parts of the context as members of a JSON object, each with a comma before it: the labels of
  /// Loki that the options ask for, Loki's structured metadata, and all for a document of Elasticsearch.
  ByteView chosen_labels(const Outgoing& one);
  ByteView metadata(const Outgoing& one);
  ByteView document_members(const Outgoing& one);
  /// Appends the envelope without its closing brace.
  void append_open_envelope(std::string& out, const Outgoing& one);

 private:
  const BodyOptions& options_;
  const envelope::Here here_;
  const Entry* id_entry_ = nullptr;
  std::string id_;
  size_t id_prefix_ = 0;
  std::string id_text_;
  envelope::ContextText labels_, metadata_, document_;
  const Piece* envelope_piece_ = nullptr;
  std::optional<envelope::Envelope> envelope_;
};

}  // namespace ph::post
