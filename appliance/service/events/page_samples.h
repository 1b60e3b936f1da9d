// PageSamples: samples of the events of one page of SeenEvents. They show when an origin that was rolled back or cloned
// gives a known id to another event (docs/event_identity.md). Pure.
//
// Encoding, varints unless noted: latest time of a message, first and length of the contested range, number of samples,
// each: distance from the previous position, size << 2 | form, u32 hash.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/coding.h"
#include "codec/event/block.h"
#include "core/link/range_set.h"

namespace ph::relay {

class PageSamples {
 public:
  static constexpr size_t kSamplesMax = 24;  // then older ones are thinned out

  /// Takes the first and the last event of a block that is stored, and the others while there is room.
  void add(const event::Block& block);
  void remove(link::Range positions);
  /// Returns true if the block, which has known positions, may have other events there. After one difference that
  /// holds for all positions up to `known_end`, unless a sample shows the opposite.
  bool contests(const event::Block& block, uint64_t known_end);

  void encode(std::string& out) const;
  /// Malformed input leaves no samples.
  void decode(Reader& in);

 private:
  enum class Form : uint8_t { none, lines, joined, message };
  struct Sample {
    uint64_t position = 0;
    uint32_t size = 0;
    uint32_t hash = 0;
    Form form = Form::none;
  };
  static Form form_of(const event::Block& block, size_t offset = 0);
  static std::optional<bool> matches(const Sample& sample, const event::Block& block);
  void insert(const Sample& sample);
  void thin_out();

  std::vector<Sample> samples_;  // ascending
  uint64_t latest_ms_ = 0;
  link::Range contested_;
};

}  // namespace ph::relay
