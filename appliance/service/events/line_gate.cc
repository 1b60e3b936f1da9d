#include "service/events/line_gate.h"

#include <utility>

#include "base/counted.h"
#include "base/log.h"

namespace ph::relay {

LineGate::LineGate(std::string name, port::Loop& loop)
    : name_(std::move(name)), loop_(loop), retry_(loop.make_timer()) {}

LineGate::~LineGate() {
  uint64_t lost = 0;
  for (const auto& [category, waiting] : waiting_) lost += waiting.count;
  if (lost > 0) log_error("input_lines_dropped", {{"input", name_}, {"lines", lost}, {"reason", obstacle_}});
}

void LineGate::configure(const settings::LineInput& from, std::function<void()> on_room) {
  memory_max_ = from.memory_max.value;
  categories_max_ = from.categories_max;
  on_room_ = std::move(on_room);
}

void LineGate::use(LineWriter* writer) {
  if (!writer) flush();
  writer_ = writer;
  flush_soon();
  made_room();
}

void LineGate::limit(std::string& category, uint64_t lines) {
  if (categories_.admit(category, categories_max_, loop_.now())) return;
  counters_.other_category += lines;
  limited_at_ = loop_.now();
  category = name_;
}

void LineGate::write(const std::vector<Lines>& lines, port::WriteBatch entries,
                     std::function<void(const Result<>&)> done, commit::Sync sync) {
  uint64_t count = 0, bytes = 0;
  for (const Lines& part : lines) {
    count += part.count;
    bytes += part.text.size();
  }
  counters_.waiting += count;
  counters_.waiting_bytes += bytes;
  writer_->write(
      lines, std::move(entries),
      [weak = weak_from_this(), count, bytes, done = std::move(done)](const Result<>& outcome) {
        const auto gate = weak.lock();
        if (!gate) return;
        gate->counters_.waiting -= count;
        gate->counters_.waiting_bytes -= bytes;
        if (outcome) {
          gate->counters_.stored += count;
          gate->counters_.stored_bytes += bytes;
        } else {
          gate->note_obstacle(outcome.error().to_string());
        }
        done(outcome);
        gate->made_room();
      },
      sync);
}

void LineGate::add(const std::string& category, ByteView line) {
  Waiting& waiting = waiting_[category];
  waiting.text += line;
  ++waiting.count;
  ++counters_.waiting;
  counters_.waiting_bytes += line.size();
  if (waiting.held)
    held_bytes_ += line.size();
  else
    flush_soon();
}

bool LineGate::holds(const std::string& category) const {
  if (held_bytes_ < memory_max_ / 2) return false;
  const auto waiting = waiting_.find(category);
  return waiting != waiting_.end() && waiting->second.held;
}

/// The lines that arrive during a commit make the next group.
void LineGate::flush_soon() {
  if (posted_ || flushes_ > 0 || failed_ || !writer_ || waiting_.empty()) return;
  posted_ = true;
  loop_.post([weak = weak_from_this()] {
    const auto gate = weak.lock();
    if (!gate) return;
    gate->posted_ = false;
    gate->flush();
  });
}

/// Marks the categories that must wait. The lines of those that the files refuse for good get the input's name.
void LineGate::find_obstacles() {
  Waiting moved;
  held_bytes_ = 0;
  const auto hold = [this](Waiting& waiting, std::optional<LineWriter::Obstacle> why) {
    waiting.held = why.has_value();
    if (!why) return;
    held_bytes_ += waiting.text.size();
    note_obstacle(std::move(why->reason));
  };
  for (auto it = waiting_.begin(); it != waiting_.end();) {
    auto obstacle = it->first == name_ ? std::nullopt : writer_->obstacle(it->first);
    if (obstacle && obstacle->permanent) {
      moved.text += it->second.text;
      moved.count += it->second.count;
      it = waiting_.erase(it);
    } else {
      hold(it->second, std::move(obstacle));
      ++it;
    }
  }
  if (moved.count > 0) {
    counters_.other_category += moved.count;
    limited_at_ = loop_.now();
    waiting_[name_].text += moved.text;
    waiting_[name_].count += moved.count;
  }
  if (const auto own = waiting_.find(name_); own != waiting_.end()) hold(own->second, writer_->obstacle(name_));
}

void LineGate::flush() {
  if (!writer_) return;
  find_obstacles();
  std::vector<Lines> lines;
  for (auto it = waiting_.begin(); it != waiting_.end();) {
    if (it->second.held) {
      ++it;
      continue;
    }
    counters_.waiting -= it->second.count;  // write() counts them again
    counters_.waiting_bytes -= it->second.text.size();
    lines.push_back({it->first, Slice(std::move(it->second.text)), it->second.count});
    it = waiting_.erase(it);
  }
  if (!waiting_.empty() && !retry_->pending()) retry_->start(kRetryAfter, [this] { flush_soon(); });
  if (lines.empty()) return;
  ++flushes_;
  const auto written = [this, lines](const Result<>& outcome) {
    --flushes_;
    if (outcome) return flush_soon();
    put_back(lines);
    failed_ = true;
    retry_->start(kRetryAfter, [this] {
      failed_ = false;
      flush_soon();
    });
  };
  write(lines, {}, written, commit::Sync::later);
}

void LineGate::put_back(const std::vector<Lines>& lines) {
  for (const Lines& part : lines) {
    Waiting& waiting = waiting_[part.category];
    waiting.text.insert(0, part.text.view());
    waiting.count += part.count;
    counters_.waiting += part.count;
    counters_.waiting_bytes += part.text.size();
  }
}

void LineGate::made_room() {
  if (on_room_ && !full()) on_room_();
}

void LineGate::note_obstacle(std::string reason) {
  obstacle_ = std::move(reason);
  obstacle_at_ = loop_.now();
}

void LineGate::add_conditions(Conditions& to) const {
  const auto within = [this](std::optional<Instant> at, Duration time) { return at && loop_.now() - *at < time; };
  if (within(obstacle_at_, 10 * kRetryAfter)) to.push_back({"input_blocked", name_, obstacle_});
  if (within(limited_at_, kAlarmLasts))
    to.push_back({"input_categories_full", name_,
                  counted(counters_.other_category, "line") + " got the category " + name_ + " instead of their own"});
}

}  // namespace ph::relay
