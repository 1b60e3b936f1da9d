// LineGate: the way from the server of one [[input]] to the disk. It exists for as long as the settings have an input
// of its name, while reloads replace the LineWriter behind it and the server in front of it. Event plane's loop.
//
// Senders that get an answer use write(). The lines of other senders wait in the gate, one text for each category, and
// are written in groups. Lines of a category with an obstacle stay and are tried again each second, without delaying
// other categories.
//
// Bound: `memory_max` for all lines that are not on disk. Categories with an obstacle may use half of it.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "core/intake/category_limit.h"
#include "service/events/input_counters.h"
#include "service/events/line_writer.h"

namespace ph::relay {

class LineGate : public std::enable_shared_from_this<LineGate> {
 public:
  static constexpr Duration kRetryAfter = 1s;
  static constexpr Duration kAlarmLasts = 60s;  // after the last event of its kind

  LineGate(std::string name, port::Loop& loop);
  ~LineGate();

  /// Sets the limits, and a function that runs when the gate may have room again.
  void configure(const settings::LineInput& from, std::function<void()> on_room);
  /// Null: lines wait for the next writer. The previous one gets the lines that wait now.
  void use(LineWriter* writer);
  /// The writer is being destroyed, and gets no further lines.
  void forget_writer() { writer_ = nullptr; }
  LineWriter* writer() const { return writer_; }
  bool full() const { return counters_.waiting_bytes >= memory_max_; }

  /// Replaces a category that would exceed categories_max by the input's name. Counts `lines` then.
  void limit(std::string& category, uint64_t lines);

  /// As LineWriter::write(). Requires a writer().
  void write(const std::vector<Lines>& lines, port::WriteBatch entries, std::function<void(const Result<>&)> done,
             commit::Sync sync = commit::Sync::awaited);

  /// Adds one line, with its newline, also to a full gate.
  void add(const std::string& category, ByteView line);
  /// Returns true if a sender of this category should wait because of the category's obstacle.
  bool holds(const std::string& category) const;

  /// Returns the reason why lines cannot be written now; empty if all are on their way to the disk.
  std::string blockage() const { return held_bytes_ > 0 || failed_ ? obstacle_ : std::string(); }

  /// Raises the alarm for requests that are refused for the lack of room.
  void note_obstacle(std::string reason);

  InputCounters& counters() { return counters_; }
  void add_conditions(Conditions& to) const;

 private:
  struct Waiting {
    std::string text;
    uint64_t count = 0;
    bool held = false;
  };
  void flush_soon();
  void flush();
  void find_obstacles();
  void put_back(const std::vector<Lines>& lines);
  void made_room();

  const std::string name_;
  port::Loop& loop_;
  size_t memory_max_ = 0;
  size_t categories_max_ = 0;
  std::function<void()> on_room_;
  LineWriter* writer_ = nullptr;
  intake::CategoryLimit categories_;
  std::map<std::string, Waiting> waiting_;
  size_t held_bytes_ = 0;
  size_t flushes_ = 0;  // whose commit has not ended
  bool posted_ = false;
  bool failed_ = false;  // the last flush: the next one waits for `retry_`
  std::unique_ptr<port::Timer> retry_;
  InputCounters counters_;
  std::optional<Instant> limited_at_, obstacle_at_;
  std::string obstacle_;
};

}  // namespace ph::relay
