// Lines: events of one category on their way from an [[input]] to the disk, each as one line. Pure.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/time.h"
#include "codec/event/line_table.h"
#include "core/filter/filter.h"

namespace ph::intake {

/// The time at which the lines from an offset on have reached the node.
struct Arrival {
  size_t offset = 0;
  WallTime at{};
};

struct Lines {
  std::string category;
  Slice text;
  uint64_t count = 0;                               // of the lines in `text`
  std::shared_ptr<const event::LineTable> table{};  // null: no line has details. Its positions are bytes
  filter::Filter::LineCounts filtered{};            // the dropped lines are not in `text`
  std::vector<Arrival> arrivals{};                  // ascending; empty: they have just arrived
  std::string source{};  // of a request: event::encode_source(), masked. The functions below do not keep it

  uint64_t received() const { return count + filtered.dropped; }
  size_t memory() const { return text.size() + (table ? table->memory() : 0); }
};

/// Masks and drops lines. The remaining ones keep their details, which are not masked.
void apply_filter(const filter::Filter& filter, Lines& lines);

/// Returns a part for each arrival.
std::vector<Lines> by_arrival(const Lines& lines);

/// Returns the lines with the times of their JSON member `key`. They come in parts, because a table for all of many
/// short lines, of which one has a time, would be much larger than they are.
std::vector<Lines> with_member_times(const Lines& lines, ByteView key);

/// Collects lines. The table begins with the first details, so that lines without any need no memory for it.
class LinesBuilder {
 public:
  /// Sets the time of the next lines, unless the previous one is less than a second old.
  void arrive(WallTime now);
  /// `line` ends with its only newline.
  void add(ByteView line, const event::Details& details);
  void add(const Lines& lines);
  void add(filter::Filter::LineCounts filtered);

  uint64_t received() const { return count_ + filtered_.dropped; }
  size_t memory() const { return text_.size() + (table_ ? table_->memory() : 0) + arrivals_.size() * sizeof(Arrival); }
  /// Leaves the builder empty.
  Lines take(std::string category);

 private:
  void begin_table();
  void add_plain_rows(ByteView lines);

  std::string text_;
  uint64_t count_ = 0;
  std::unique_ptr<event::LineTable> table_;
  filter::Filter::LineCounts filtered_;
  std::vector<Arrival> arrivals_;
};

}  // namespace ph::intake
