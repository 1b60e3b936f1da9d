// PageSamples: samples of the events of one page of SeenEvents. They show when an origin that was rolled back or cloned
// gives a known id to another event (docs/event_identity.md). Pure.
//
// Encoding, varints unless noted: latest time of a message, first and length of the contested range, number of samples,
// each: distance from the previous position, size << 2 | form, u32 hash. A message has its time as the hash, and a
// short hash of its payload as the size.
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
  static constexpr size_t kSamplesMax = 24;  // then add() thins out older ones
  static constexpr size_t kKeptMax = 4096;   // of keep(): one for each position of its largest range
  static constexpr size_t kKeptLines = 16;   // of one block

  /// Takes the first and the last event of a block that is stored, and the others while there is room.
  void add(const event::Block& block);
  /// Takes a message, or those of the first kKeptLines lines that begin in `positions`. Returns the position of the
  /// next line among these first ones, if there is one. Not for an object that add() is used on.
  std::optional<uint64_t> keep(const event::Block& block, link::Range positions);
  /// Takes the last line of a block. Not for an object that add() is used on.
  void keep_last(const event::Block& block);
  /// Returns the position of the last sample within the block.
  std::optional<uint64_t> last_within(const event::Block& block) const;
  /// Returns true if a later event than the one at `position` in this block can show whether the block is a copy.
  bool reaches_beyond(const event::Block& block, uint64_t position) const;
  /// Returns true if the block has another event than a sample.
  bool contradicts(const event::Block& block) const;
  void remove(link::Range positions);
  /// Returns true if the block, which has known positions, may have other events there. After one difference that
  /// holds for all positions up to `known_end`, unless a sample shows the opposite. `differs`: other samples show one.
  bool contests(const event::Block& block, uint64_t known_end, bool differs = false);

  /// Forgets everything, but keeps the memory of a few samples.
  void clear();
  void reserve(size_t samples) { samples_.reserve(samples); }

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
  static Sample line_at(const event::Block& block, size_t offset, size_t end);
  void insert(const Sample& sample);
  void thin_out();

  std::vector<Sample> samples_;  // ascending
  uint64_t latest_ms_ = 0;
  link::Range contested_;
};

}  // namespace ph::relay
