#include "service/kafka/record_writer.h"

#include <algorithm>
#include <cctype>

#include "base/fill_template.h"
#include "base/hashed_name.h"
#include "codec/event/event_time.h"
#include "codec/event/line_table.h"
#include "codec/event/original_text.h"

namespace ph::relay {

std::string kafka_topic_name(std::string_view text) {
  constexpr size_t kNameMax = 249;
  std::string out(text);
  std::ranges::replace(out, '/', '.');
  const auto illegal = [](unsigned char c) { return std::isalnum(c) == 0 && c != '.' && c != '_' && c != '-'; };
  if (out.size() <= kNameMax && std::ranges::none_of(out, illegal) && out != "." && out != "..") return out;
  std::ranges::replace_if(out, illegal, '_');
  return hashed_name(out, text, kNameMax);
}

std::string RecordWriter::fill(const std::string& text, const event::Block& block) const {
  return fill_template(text, {{"{category}", block.category},
                              {"{topic}", block.topic.empty() ? block.category : block.topic},
                              {"{origin}", envelope::site_of(block, options_.here.site)},
                              {"{site}", options_.here.site},
                              {"{node}", options_.here.node}});
}

std::string RecordWriter::topic_of(const event::Block& block) const {
  return kafka_topic_name(fill(options_.topic, block));
}

/// The own time is a header and not the timestamp, because Kafka would delete the lines of an old log at once.
void RecordWriter::set_context(const event::Block& block, const event::Details& details) {
  envelope::Context(block, options_.here, details.fields)
      .for_each([this](const envelope::PartRow& row, ByteView value) { headers_.push_back({row.header, value}); });
  if (!details.time_ns) return;
  time_.clear();
  event::append_time(time_, *details.time_ns);
  headers_.push_back({envelope::kEventTimeHeader, time_});
}

port::KafkaRecord RecordWriter::record_of(const post::Piece& event, const std::string& topic) {
  const event::Block& block = event.entry->block;
  if (entry_ != event.entry) {
    entry_ = event.entry;
    key_ = fill(options_.key, block);
    id_.clear();
    envelope::append_id_prefix(id_, block);
    id_prefix_ = id_.size();
    if (options_.envelopes) envelope_.emplace(block, options_.here);
  }
  const event::Details details = event::details_at(block, event.offset);
  ByteView value = event::original_text(event.line(), details.fields, value_);
  id_.resize(id_prefix_);
  envelope::append_id_rest(id_, block, {event.position(), value, details.time_ns});
  if (options_.envelopes) {
    value_.clear();
    envelope_->append(value_, event.offset);
    value = value_;
  }
  headers_.clear();
  if (!options_.envelopes) set_context(block, details);
  return {.topic = topic, .key = key_, .value = value, .id = id_, .time = block.accepted_at, .context = headers_};
}

}  // namespace ph::relay
