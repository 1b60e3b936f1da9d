// Selection: the events that a search asks for. Selector compares it with the context of a chunk, from the summary down
// to single events, so that each level is read only if the one above can match. Pure; one thread at a time.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "store/chunk/context_format.h"

namespace ph::filter {
struct Pattern;
}

namespace ph::chunk {

/// An event must meet all conditions that are set.
struct Selection {
  static constexpr size_t kTextMax = 1024;

  std::string origin;                   // a mask (base/mask.h) for one of the names of for_each_origin()
  std::string topic;                    // an MQTT topic filter
  std::string pattern;                  // a regular expression for a part of the text
  uint64_t since_ms = 0, until_ms = 0;  // of StoredEvent::time_ms(), inclusive; 0: no limit
  bool operator==(const Selection&) const = default;

  bool empty() const { return *this == Selection{}; }
  /// Returns the reason why the selection is invalid; empty if it is valid.
  std::string fault() const;
};

class Selector {
 public:
  /// Requires a valid selection.
  explicit Selector(Selection selection);

  bool may_match(const TimeSpan& times) const;
  bool may_match(const ContextSummary& summary) const;
  /// `field_origins` are the sized origins in the fields of the block's lines.
  bool may_match(const BlockContext& block, ByteView field_origins) const;
  /// Returns true if lines without a context can match.
  bool admits_bare_lines() const { return selection_.origin.empty() && selection_.topic.empty(); }
  bool needs_context() const { return !admits_bare_lines() || selection_.since_ms > 0 || selection_.until_ms > 0; }
  /// Requires that the block of the event may match, or that bare lines are admitted.
  bool matches(const StoredEvent& event);

 private:
  bool has_origin(const BlockContext& block) const;

  Selection selection_;
  std::shared_ptr<const filter::Pattern> pattern_;
  std::string buffer_;
};

}  // namespace ph::chunk
