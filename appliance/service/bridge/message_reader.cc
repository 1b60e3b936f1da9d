#include "service/bridge/message_reader.h"

#include <algorithm>

#include "service/events/mqtt_target.h"
#include "service/events/packed.h"

namespace ph::relay {

void MessageReader::add(const port::Batch& batch) {
  for_each_block(batch.packed, batch.first, batch.last, [this](uint64_t first, uint64_t last, const Slice& encoded) {
    Piece& piece = blocks_.emplace_back();
    piece.source = std::make_shared<Source>(first, last, 0, encoded);
    auto block = event::decode(encoded);
    if (!block) {
      piece.fault = block.error().to_string();
      return;
    }
    piece.source->events = block->gap ? 0 : block->events;
    piece.block = std::move(*block);
    piece.topic = topic_of(*piece.block);
    const std::string_view fault = publish_fault(*piece.block, piece.topic);
    if (fault != kReservedTopic) piece.fault = fault;  // the other broker decides about its own topics
  });
}

std::string MessageReader::topic_of(const event::Block& block) const {
  std::string_view topic = block.topic;
  if (topic.starts_with(options_.strip)) topic.remove_prefix(options_.strip.size());
  return fill_topic(options_.topic, topic, block.category,
                    block.hops.empty() ? std::string_view(options_.site) : block.hops.front());
}

std::optional<MessageReader::Item> MessageReader::next(WallTime now) {
  if (blocks_.empty()) return std::nullopt;
  Piece& piece = blocks_.front();
  Item item;
  const bool returned = piece.block && !piece.block->gap && piece.block->id.origin == options_.broker;
  if (returned) returned_ += piece.source->events;
  if (!piece.block || piece.block->gap || returned) {
    item.ends_block = true;
    if (!piece.block) item.fault = piece.fault;
  } else {
    item = piece.block->kind == event::BlockKind::message ? message(piece, now) : line(piece);
    item.has_message = true;
    item.qos = item.message.qos_max = std::min(item.qos, options_.qos_max);
    if (!piece.fault.empty()) {
      item.fault = piece.fault;
      item.message.skipped = true;
    }
  }
  item.block = piece.source;
  if (item.ends_block) blocks_.pop_front();
  return item;
}

MessageReader::Item MessageReader::message(Piece& piece, WallTime now) const {
  event::Block& block = *piece.block;
  Item item;
  item.ends_block = true;
  item.place = {piece.source->first, 0};
  item.qos = options_.qos.value_or(std::max<uint8_t>(block.qos, 1));
  const auto left = remaining_expiry(block, now);  // plus one
  item.expired = !left;
  item.message = {.topic = std::move(piece.topic),
                  .payload = options_.envelope ? envelope::mqtt_payload(block, 0, *options_.envelope) : block.payload,
                  .retain = block.retain,
                  .expiry = {},
                  .properties = std::move(block.properties),
                  .skipped = !left};
  if (left.value_or(0) > 0) item.message.expiry = static_cast<uint32_t>(std::min<uint64_t>(*left - 1, UINT32_MAX));
  return item;
}

/// Lines of a file have separate positions; others share the position of their block.
MessageReader::Item MessageReader::line(Piece& piece) const {
  const ByteView lines = piece.block->payload.view();
  const size_t end = std::min(lines.find('\n', piece.offset), lines.size());
  const bool own = piece.source->last - piece.source->first >= lines.size();
  Item item;
  item.place =
      own ? bridge::Place{piece.source->first + piece.offset, 0} : bridge::Place{piece.source->first, piece.part};
  item.qos = options_.qos.value_or(1);
  item.message.topic = piece.topic;
  item.message.payload = options_.envelope ? envelope::mqtt_payload(*piece.block, piece.offset, *options_.envelope)
                                           : piece.block->payload.sub(piece.offset, end - piece.offset);
  item.offset = piece.offset;
  item.size = std::min(end + 1, lines.size()) - piece.offset;
  piece.offset = end + 1;
  ++piece.part;
  item.ends_block = piece.offset >= lines.size();
  return item;
}

}  // namespace ph::relay
