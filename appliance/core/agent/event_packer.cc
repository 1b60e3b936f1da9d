#include "core/agent/event_packer.h"

#include <utility>

#include "base/coding.h"
#include "codec/event/passed_over.h"

namespace ph::agent {
namespace {

class EventPacker {
 public:
  EventPacker(const event::Block& head, const PackOptions& options)
      : options_(options), block_(head), position_(head.id.first) {
    block_.id.last = position_;
  }

  /// Adds an event with its newline. Returns false if the batch has ended before it.
  bool add(ByteView text, const DecodedLines::Line& last_line) {
    const uint64_t end = position_ + last_line.source_end;
    out_.at_until = end > options_.until;
    if (out_.at_until || out_.packed.size() + payload_.size() >= options_.bytes_max) return false;
    filter::Filter::Outcome outcome;
    if (options_.filter) outcome = options_.filter->apply(text.substr(0, text.size() - 1));
    if (outcome.masked) text = outcome.masked->append("\n");
    out_.mask_overruns += outcome.overrun;
    const Kind kind = outcome.dropped_by                    ? Kind::dropped
                      : text.size() == end - block_.id.last ? Kind::run
                                                            : Kind::alone;
    if (kind != kind_ || kind == Kind::alone || (kind == Kind::dropped && options_.dropped_apart)) end_block();
    kind_ = kind;
    if (kind != Kind::dropped) payload_.append(text);
    ++count_;
    block_.id.last = end;
    out_.source_bytes = last_line.source_end;
    out_.parts_before = last_line.parts_before;
    return true;
  }

  PackedEvents finish() && {
    end_block();
    return std::move(out_);
  }

 private:
  enum class Kind : uint8_t { run, alone, dropped };

  void end_block() {
    if (count_ == 0) return;
    block_.gap = kind_ == Kind::dropped;
    block_.joined = kind_ == Kind::alone;
    block_.topic = block_.gap ? event::kPassedOver : "";
    block_.events = block_.gap ? 0 : count_;
    if (block_.gap) out_.filtered.push_back({block_.id.last, count_});
    out_.events += block_.events;
    header_.clear();
    event::encode_header(block_, header_);
    put_varint(out_.packed, block_.id.last - block_.id.first);
    put_varint(out_.packed, header_.size() + payload_.size());
    out_.packed.append(header_).append(payload_);
    payload_.clear();
    count_ = 0;
    block_.id.first = block_.id.last;
  }

  const PackOptions& options_;
  event::Block block_;  // being filled, without its payload
  const uint64_t position_;
  Kind kind_ = Kind::run;
  uint64_t count_ = 0;
  std::string header_;
  std::string payload_;
  PackedEvents out_;
};

}  // namespace

PackedEvents pack_events(const DecodedLines& decoded, const event::Block& head, const PackOptions& options) {
  EventPacker packer(head, options);
  const ByteView text = decoded.text;
  uint64_t joined_events = 0;
  size_t at = 0, plain_end = options.multiline ? 0 : text.size();  // each line before this end is an event
  for (auto line = decoded.lines.begin(); line != decoded.lines.end(); at = line++->text_end) {
    if (at >= plain_end) {
      const Multiline::Cut cut = options.multiline->cut(text.substr(at), options.last);
      plain_end = at + cut.plain;
      if (cut.plain == 0 && cut.joined == 0) break;
      while (line->text_end < at + cut.joined) ++line;
    }
    const ByteView lines = text.substr(at, line->text_end - at);
    const bool plain = at < plain_end;
    if (!(plain ? packer.add(lines, *line) : packer.add(joined(lines), *line))) break;
    joined_events += !plain;
  }
  PackedEvents out = std::move(packer).finish();
  out.joined_events = joined_events;
  return out;
}

}  // namespace ph::agent
