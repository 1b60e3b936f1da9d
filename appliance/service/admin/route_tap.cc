#include "service/admin/route_tap.h"

#include <algorithm>
#include <boost/json.hpp>
#include <utility>

#include "base/counted.h"
#include "base/json_text.h"
#include "base/printable.h"
#include "codec/event/block.h"
#include "codec/event/passed_nodes.h"
#include "codec/json/read.h"
#include "core/link/packed.h"
#include "service/admin/access_api.h"
#include "service/admin/json_text.h"

namespace ph::admin {

void RouteTap::open(TapPoints points) {
  close();
  points_ = std::move(points);
  if (points_.log) {
    events_read_ = points_.log->durable_events();
    cursor_ = points_.log->read_from(points_.log->durable_end(), events_read_);
    watches_.push_back(points_.log->watch([this] { read_log(); }));
  }
  for (port::EventSource* source : points_.sources)
    watches_.push_back(source->watch([this, source](const port::Batch& batch) {
      if (!follows(source)) return;
      link::for_each_block(batch.packed, batch.first, batch.last,
                           [this](uint64_t, uint64_t, const Slice& block) { show(block); });
    }));
  if (points_.files)
    watches_.push_back(points_.files->watch([this](const event::Block& block) {
      if (points_.has(block.category)) show(block);
    }));
}

void RouteTap::close() {
  watches_.clear();
  cursor_.reset();
  points_ = {};
  followed_ = nullptr;
}

/// Returns whether one more event can be shown now.
bool RouteTap::admits() {
  const Instant now = loop_.now();
  if (now - second_ >= 1s) {
    second_ = now;
    in_second_ = 0;
  }
  return in_second_ < rate_ && to_.has_room() && (count_ == 0 || shown_ < count_);
}

/// Each target reads the source files for itself. The tap shows the events of one of them, and of another one if this
/// one stops.
bool RouteTap::follows(const port::EventSource* source) {
  const Instant now = loop_.now();
  if (!followed_ || (followed_ != source && now - followed_at_ > kFollowFor)) followed_ = source;
  if (followed_ == source) followed_at_ = now;
  return followed_ == source;
}

/// Shows the new records. If there are too many, or if the log cannot be read, continues at its end.
void RouteTap::read_log() {
  while (admits()) {
    const auto record = cursor_->next();
    if (!record) break;
    if (!*record) return;
    events_read_ = (*record)->events_before + (*record)->events;
    show((*record)->block);
  }
  const uint64_t end = points_.log->durable_events();
  skipped_ += end - std::min(end, events_read_);
  events_read_ = end;
  cursor_ = points_.log->read_from(points_.log->durable_end(), end);
}

void RouteTap::show(const Slice& encoded) {
  if (admits()) {
    const auto block = event::decode(encoded);
    if (block) show(*block);
  } else if (const auto head = event::decode_header(encoded.view()); head && !head->gap) {
    skipped_ += head->events;
  }
}

void RouteTap::show(const event::Block& block) {
  if (block.gap) return;
  if (block.kind == event::BlockKind::message) return show_event(block, block.payload.view());
  ByteView lines = block.payload.view();
  for (uint64_t left = block.events; left > 0 && !lines.empty(); --left) {
    if (!admits()) {
      skipped_ += left;
      return;
    }
    const size_t end = std::min(lines.find('\n'), lines.size() - 1);
    show_event(block, lines.substr(0, end));
    lines.remove_prefix(end + 1);
  }
}

void RouteTap::show_event(const event::Block& block, ByteView payload) {
  if (!admits()) {
    ++skipped_;
    return;
  }
  boost::json::object line{{"at", to_rfc3339(block.accepted_at)}, {"category", block.category}};
  if (block.kind == event::BlockKind::message) {
    line["topic"] = block.topic;
    line["qos"] = block.qos;
    line["retain"] = block.retain;
  }
  const std::vector<std::string> sites = event::sites_of(block);
  line["sites"] = boost::json::array(sites.begin(), sites.end());
  line["payload_bytes"] = payload.size();
  line["payload"] = printable(payload.substr(0, kPayloadMax));
  line["skipped"] = std::exchange(skipped_, 0);
  to_.send(json_text(line));
  ++in_second_;
  if (++shown_ == count_) to_.end();
}

std::string tap_text(std::string_view line) {
  const boost::json::value parsed = parse_json(line);
  if (!parsed.is_object()) return {};
  const boost::json::object& event = parsed.get_object();
  std::string out;
  if (const uint64_t skipped = number_field(event, "skipped")) out = counted(skipped, "event") + " skipped\n";
  if (!event.contains("category")) return out;
  const std::string topic = printable(text_field(event, "topic"));
  const std::string payload = text_field(event, "payload");
  out += text_field(event, "at") + " " + printable(text_field(event, "category")) + (topic.empty() ? "" : " " + topic) +
         ": " + payload;
  const uint64_t bytes = number_field(event, "payload_bytes");
  if (bytes > RouteTap::kPayloadMax) out += "... (" + std::to_string(bytes) + " bytes)";
  return out;
}

}  // namespace ph::admin
