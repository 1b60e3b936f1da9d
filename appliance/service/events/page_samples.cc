#include "service/events/page_samples.h"

#include <algorithm>

#include "codec/event/line_table.h"

namespace ph::relay {
namespace {

uint64_t accepted_ms(const event::Block& block) {
  return static_cast<uint64_t>(to_unix_ms(block.accepted_at));
}

/// The time alone does not identify a message: after a snapshot without a clock, a timer fires at the same millisecond
/// again. The topic is left out, because templates change it on the way. Never 0, which earlier samples have.
uint32_t payload_mark(const event::Block& block) {
  constexpr uint32_t kMarks = 4095;  // two bytes of a sample
  constexpr size_t kHashedMax = 4096;
  return 1 + crc32c(block.payload.view().substr(0, kHashedMax)) % kMarks;
}

}  // namespace

PageSamples::Form PageSamples::form_of(const event::Block& block, size_t offset) {
  if (block.piece || block.truncated || block.newline_added) return Form::none;
  if (block.payload.empty() && (block.kind == event::BlockKind::lines || block.gap)) return Form::none;
  if (block.table && block.table->resized(block.table->line_at_offset(offset))) return Form::joined;
  if (block.kind == event::BlockKind::lines) return block.joined ? Form::joined : Form::lines;
  // A published line has several positions, and the time at which it was read for one of its paths.
  return block.id.last - block.id.first == 1 ? Form::message : Form::none;
}

void PageSamples::add(const event::Block& block) {
  const Form form = form_of(block);
  if (form == Form::none) return;
  if (form == Form::message) {
    if (accepted_ms(block) == latest_ms_) return;
    latest_ms_ = std::max(latest_ms_, accepted_ms(block));
    insert({block.id.first, payload_mark(block), static_cast<uint32_t>(accepted_ms(block)), form});
    return thin_out();
  }
  const ByteView lines = block.payload.view();
  for (size_t at = 0; at < lines.size();) {
    if (at > 0 && samples_.size() == kSamplesMax) at = lines.rfind('\n', lines.size() - 2) + 1;
    const size_t end = lines.find('\n', at) + 1;
    insert(line_at(block, at, end));
    thin_out();
    at = end;
  }
}

/// A machine that resumes from a snapshot begins a new block with its first new event. So the first lines of the blocks
/// of its forgotten future are where the two differ.
std::optional<uint64_t> PageSamples::keep(const event::Block& block, link::Range positions) {
  const Form form = form_of(block);
  if (form == Form::message)
    insert({block.id.first, payload_mark(block), static_cast<uint32_t>(accepted_ms(block)), form});
  if (form == Form::message || form == Form::none) return std::nullopt;
  const ByteView lines = block.payload.view();
  for (size_t at = 0, count = 0; at < lines.size() && count < kKeptLines; ++count) {
    const uint64_t position = event::position_at(block, at);
    if (position >= positions.last) return position;
    const size_t end = lines.find('\n', at) + 1;
    if (position >= positions.first) insert(line_at(block, at, end));
    at = end;
  }
  return std::nullopt;
}

void PageSamples::keep_last(const event::Block& block) {
  const ByteView lines = block.payload.view();
  if (form_of(block) != Form::none) insert(line_at(block, lines.rfind('\n', lines.size() - 2) + 1, lines.size()));
}

std::optional<uint64_t> PageSamples::last_within(const event::Block& block) const {
  const auto next = std::ranges::lower_bound(samples_, block.id.last, {}, &Sample::position);
  if (next == samples_.begin() || next[-1].position < block.id.first) return std::nullopt;
  return next[-1].position;
}

/// Of the messages of one millisecond, add() takes only the first. Their time confirms the last ones of a page.
bool PageSamples::reaches_beyond(const event::Block& block, uint64_t position) const {
  return (!samples_.empty() && samples_.back().position > position) ||
         (form_of(block) == Form::message && latest_ms_ != 0 && accepted_ms(block) != latest_ms_);
}

PageSamples::Sample PageSamples::line_at(const event::Block& block, size_t offset, size_t end) {
  PH_ASSERT(end > offset, "decoded lines end with a newline");
  // A joined event may have further lines on another path, so its newline is left out.
  const Form form = form_of(block, offset);
  const ByteView line = block.payload.view().substr(offset, end - offset - (form == Form::joined ? 1 : 0));
  return {event::position_at(block, offset), static_cast<uint32_t>(line.size()), crc32c(line), form};
}

void PageSamples::insert(const Sample& sample) {
  const auto at = std::ranges::lower_bound(samples_, sample.position, {}, &Sample::position);
  if (at == samples_.end() || at->position != sample.position) samples_.insert(at, sample);
}

/// Removes the sample that leaves the smallest hole in relation to its distance from the end.
void PageSamples::thin_out() {
  if (samples_.size() <= kSamplesMax) return;
  const auto hole = [this](auto at) {
    return static_cast<double>(at[1].position - at[-1].position) /
           static_cast<double>(samples_.back().position - at[-1].position);
  };
  auto least = samples_.begin() + 1;
  for (auto at = least + 1; at + 1 != samples_.end(); ++at)
    if (hole(at) < hole(least)) least = at;
  samples_.erase(least);
}

void PageSamples::remove(link::Range positions) {
  std::erase_if(samples_,
                [&](const Sample& s) { return s.position >= positions.first && s.position < positions.last; });
}

/// Returns nullopt if the two cannot be compared.
std::optional<bool> PageSamples::matches(const Sample& sample, const event::Block& block) {
  if (sample.position < block.id.first || sample.position >= block.id.last) return std::nullopt;
  if (const event::LineTable* const table = block.table.get(); table && table->lines() > 1) {
    const size_t next = table->line_at_position(sample.position - block.id.first + 1);
    return matches(sample, event::cut_payload(block, table->offset(next - 1), table->offset(next)));
  }
  if (sample.form != form_of(block)) return std::nullopt;
  if (sample.form == Form::message)
    return sample.hash == static_cast<uint32_t>(accepted_ms(block)) &&
           (sample.size == 0 || sample.size == payload_mark(block));
  const uint64_t offset = sample.position - block.id.first;
  if (sample.form == Form::joined && (offset > 0 || block.payload.size() <= sample.size)) return std::nullopt;
  return sample.hash == crc32c(block.payload.view().substr(offset, sample.size));
}

bool PageSamples::contradicts(const event::Block& block) const {
  return std::ranges::any_of(samples_, [&block](const Sample& sample) { return matches(sample, block) == false; });
}

bool PageSamples::contests(const event::Block& block, uint64_t known_end, bool differs) {
  bool same = false;
  differs = differs || (form_of(block) == Form::message && latest_ms_ != 0 && accepted_ms(block) > latest_ms_);
  for (const Sample& sample : samples_)
    if (const auto match = matches(sample, block)) (*match ? same : differs) = true;
  const bool contested = block.id.first < contested_.last && block.id.last > contested_.first;
  if (differs && !contested)
    contested_ = {contested_.last == 0 ? block.id.first : std::min(contested_.first, block.id.first), known_end};
  return differs || (contested && !same);
}

void PageSamples::clear() {
  samples_.clear();
  if (samples_.capacity() > 2 * kSamplesMax) samples_.shrink_to_fit();
  latest_ms_ = 0;
  contested_ = {};
}

void PageSamples::encode(std::string& out) const {
  if (samples_.empty() && contested_.last == 0) return;
  for (const uint64_t n : {latest_ms_, contested_.first, contested_.last - contested_.first, uint64_t{samples_.size()}})
    put_varint(out, n);
  uint64_t previous = 0;
  for (const Sample& sample : samples_) {
    put_varint(out, sample.position - previous);
    put_varint(out, uint64_t{sample.size} << 2 | static_cast<uint8_t>(sample.form));
    put_fixed(out, sample.hash);
    previous = sample.position;
  }
}

void PageSamples::decode(Reader& in) {
  latest_ms_ = in.varint();
  contested_.first = in.varint();
  contested_.last = contested_.first + in.varint();
  uint64_t position = 0;
  for (uint64_t left = std::min<uint64_t>(in.varint(), kKeptMax); left > 0; --left) {
    position += in.varint();
    const uint64_t size = in.varint();
    samples_.push_back({position, static_cast<uint32_t>(size >> 2), in.fixed<uint32_t>(), static_cast<Form>(size & 3)});
  }
  if (!in.ok()) *this = {};
}

}  // namespace ph::relay
