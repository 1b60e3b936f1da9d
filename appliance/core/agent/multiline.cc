#include "core/agent/multiline.h"

#include <re2/re2.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <utility>

#include "base/limits.h"
#include "codec/event/original_text.h"
#include "codec/json/scan.h"
#include "core/filter/byte_regex.h"

namespace ph::agent {

struct Multiline::Pattern {
  /// Lines are bytes: one that is no UTF-8 begins an event as well.
  explicit Pattern(const std::string& text) : regex(filter::byte_regex(text)) {}
  RE2 regex;
};

Multiline::Multiline(MultilineOptions options, std::unique_ptr<Pattern> start)
    : options_(std::move(options)), start_(std::move(start)) {}

Multiline::~Multiline() = default;

Result<std::shared_ptr<const Multiline>> Multiline::make(MultilineOptions options) {
  auto start = std::make_unique<Pattern>(options.start);
  if (!start->regex.ok()) return fail("agent.bad_pattern", start->regex.error());
  return std::shared_ptr<const Multiline>(new Multiline(std::move(options), std::move(start)));
}

bool Multiline::begins(ByteView line) const {
  std::array<char, kLookMax> look;  // a pattern may match the newline
  size_t size = line.copy(look.data(), look.size());
  if (size < look.size()) look[size++] = '\n';
  return start_->regex.Match({look.data(), size}, 0, size, RE2::ANCHOR_START, nullptr, 0);
}

/// Has an open event for each stream. Ends count from the position of the read, so earlier lines have none above 0.
class Multiline::Joiner {
 public:
  using Line = DecodedLines::Line;

  Joiner(const Multiline& rules, KeptTexts& kept) : rules_(rules), limits_(rules.options_), kept_(kept) {}

  void add(const Line& line, int64_t end) {
    Open& own = open_[line.stream];
    for (Open& other : open_)
      if (&other != &own && other.lines > 0 && !outlasts(other, line, end)) close(other);
    const bool starts = rules_.begins(line.text);
    if (starts || !line.earlier.empty() || own.text.size() + line.text.size() + 2 > limits_.bytes_max) close(own);
    if (own.lines++ == 0) {
      own.first = line;
      own.first_end = end;
      own.has_start = starts;
      own.text = line.text;
    } else {
      own.text.append("\n").append(line.text);
    }
    own.last = line;
    own.last_end = end;
    if (own.lines == limits_.lines_max || own.text.size() + 1 >= limits_.bytes_max) close(own);
  }

  void close(ContainerRecord::Stream stream) { close(open_[stream]); }

  /// Closes each event for which all complete ones wait.
  void close_blocking() {
    size_t first = SIZE_MAX;
    for (const auto& event : closed_) first = std::min(first, event.first.source_end);
    for (Open& event : open_)
      if (first != SIZE_MAX && event.last_end > 0 && std::cmp_less(event.last_end, first)) close(event);
  }
  size_t complete() const { return closed_.size(); }

  std::vector<Line> finish(bool last) {
    int64_t until = INT64_MAX, later_begin = INT64_MAX;
    for (Open& event : open_) {
      if (last) close(event);
      if (event.lines == 0) continue;
      if (event.last_end > 0) until = std::min(until, event.last_end);  // it may end there, so later events wait
      later_begin = std::min(later_begin, event.first_end);
    }
    std::ranges::sort(closed_, std::greater(), [](const auto& event) { return event.first.source_end; });
    std::vector<Line> out;
    out.reserve(closed_.size());
    for (auto& [line, first_end] : closed_) {
      line.parts_before = line.parts_before || std::cmp_less(later_begin, line.source_end);
      later_begin = std::min(later_begin, first_end);
      if (std::cmp_less(line.source_end, until)) out.push_back(line);
    }
    std::ranges::reverse(out);
    return out;
  }

 private:
  struct Open {
    size_t lines = 0;  // 0: the stream has no open event
    std::string text;
    Line first, last;
    int64_t first_end = 0, last_end = 0;
    bool has_start = false;  // the first line matches the pattern
  };

  /// Returns true if the event can continue behind a line of another stream. A read that begins behind that line must
  /// find the same event, so the answer depends only on the file, from a nearby matching line on.
  bool outlasts(const Open& event, const Line& line, int64_t end) const {
    constexpr int64_t kReach = limits::kBlockBytesMax / 2;
    const bool timed_out = event.last.time_ns && line.time_ns &&
                           std::chrono::nanoseconds(std::abs(*line.time_ns - *event.last.time_ns)) > limits_.timeout;
    return event.has_start && !timed_out && end - event.first_end + std::ssize(event.first.text) <= kReach;
  }

  void close(Open& event) {
    const size_t lines = std::exchange(event.lines, 0);
    if (lines == 0 || event.last_end <= 0) return;  // an earlier read has had it
    Line& line = closed_.emplace_back(event.last, event.first_end).first;
    line.time_ns = event.first.time_ns;
    line.earlier = event.first.earlier;
    if (lines > 1) line.text = kept_.keep(event.text);
  }

  const Multiline& rules_;
  const MultilineOptions& limits_;
  KeptTexts& kept_;
  std::array<Open, 3> open_;                      // by ContainerRecord::Stream
  std::vector<std::pair<Line, int64_t>> closed_;  // each with the end of its first line
};

bool Multiline::join(DecodedLines& decoded, const SourceBytes& source, bool last, bool overdue) const {
  Joiner joiner(*this, decoded.kept);
  const DecodedLines before = decode_lines_before(source);
  for (const auto& line : before.lines)
    joiner.add(line, static_cast<int64_t>(line.source_end) - std::ssize(source.before));
  if (!before.lines.empty() && before.lines.back().source_end == source.before.size())
    joiner.close(before.lines.back().stream);  // a read begins at the end of an event
  for (const auto& line : decoded.lines) joiner.add(line, static_cast<int64_t>(line.source_end));
  if (overdue) joiner.close_blocking();
  decoded.lines = joiner.finish(last);
  return decoded.lines.size() < joiner.complete();
}

bool needs_escapes(ByteView event) {
  return event.contains('\n') || (event.contains('\\') && scan_json(event) == JsonCheck::invalid);
}

void append_escaped(std::string& out, ByteView bytes) {
  for (const char c : bytes) {
    if (c == '\\' || c == '\n') out += '\\';
    out += c == '\n' ? 'n' : c;
  }
}

std::string unescaped(ByteView line) {
  if (!needs_escapes(line)) return std::string(line);
  std::string out;
  event::append_without_escapes(out, line);
  return out;
}

}  // namespace ph::agent
