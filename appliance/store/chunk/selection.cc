#include "store/chunk/selection.h"

#include <algorithm>
#include <utility>

#include "base/mask.h"
#include "codec/mqtt/text.h"
#include "core/envelope/payload.h"
#include "core/filter/secret_search.h"

namespace ph::chunk {

std::string Selection::fault() const {
  if (std::max({origin.size(), topic.size(), pattern.size()}) > kTextMax)
    return "origin, topic and match have at most 1024 bytes";
  if (!topic.empty() && (!mqtt::filter_valid(topic) || mqtt::shared_filter(topic)))
    return "topic is a topic filter like shop/+/door or shop/#";
  if (until_ms > 0 && since_ms > until_ms) return "event_since is later than event_until";
  if (pattern.empty()) return {};
  const filter::Pattern compiled(pattern, false);
  return compiled.whole.ok() ? "" : "match is no regular expression: " + compiled.whole.error();
}

Selector::Selector(Selection selection) : selection_(std::move(selection)) {
  if (!selection_.pattern.empty()) pattern_ = std::make_shared<const filter::Pattern>(selection_.pattern, false);
}

bool Selector::may_match(const TimeSpan& times) const {
  return times.latest >= selection_.since_ms && (selection_.until_ms == 0 || times.earliest <= selection_.until_ms);
}

bool Selector::may_match(const ContextSummary& summary) const {
  const ByteView origin = selection_.origin, topic = selection_.topic;
  const ByteView level = topic.substr(0, topic.find('/'));
  return may_match(summary.times) && (origin.empty() || origin.contains('*') || summary.may_have_name(origin)) &&
         (topic.empty() || level == "+" || level == "#" || summary.may_have_name(level));
}

bool Selector::has_origin(const BlockContext& block) const {
  bool found = selection_.origin.empty();
  if (!found) for_each_origin(block, [&](ByteView name) { found = found || mask_matches(selection_.origin, name); });
  return found;
}

bool Selector::may_match(const BlockContext& block, ByteView field_origins) const {
  const ByteView topic = block.header.topic;
  if (!selection_.topic.empty() && (topic.empty() || !mqtt::matches(selection_.topic, topic))) return false;
  if (has_origin(block)) return true;
  for (Reader in(field_origins); !in.at_end();)
    if (mask_matches(selection_.origin, in.sized())) return true;
  return false;
}

bool Selector::matches(const StoredEvent& event) {
  if (event.block) {
    if (!may_match(TimeSpan{event.time_ms(), event.time_ms()})) return false;
    bool found = has_origin(*event.block);
    if (!found)
      for_each_origin_field(event.details.fields,
                            [&](ByteView name) { found = found || mask_matches(selection_.origin, name); });
    if (!found) return false;
  }
  if (!pattern_) return true;
  const bool wrapped = !event.block || event.block->form == LineForm::envelope;
  const auto payload = wrapped ? envelope::payload_of(event.line) : std::nullopt;
  uint64_t scanned = 0;
  return pattern_->matches(payload ? ByteView(*payload) : event.text(buffer_), scanned);
}

}  // namespace ph::chunk
