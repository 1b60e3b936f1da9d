#include "codec/event/retained_state.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/limits.h"

namespace ph::event {
namespace {

enum StateKind : char {
  own_value = 1,
  second_hand_value = 2,
  summary_of_route = 3,
  returned_value = 4,
  will_of_client = 5,
  list_of_wills = 6
};
constexpr uint8_t kListRestarts = 1;
constexpr uint8_t kListHasSum = 2;

bool has_kind(const Block& block, StateKind kind) {
  return is_retained_state(block) && block.properties.starts_with(kind);
}

Block state_block(Block block, std::string body) {
  block.kind = BlockKind::message;
  block.gap = true;
  block.events = 0;
  block.topic = kRetainedState;
  block.properties = std::move(body);
  block.payload = {};
  return block;
}

}  // namespace

Block wrap_value(OfferedValue value) {
  Block& message = value.message;
  if (value.will != 0) message.stamp = {.version = 1};
  PH_ASSERT(message.stamp.version != 0, "only the stamp keeps the block from receivers that do not know it");
  std::string body(1, value.returned ? returned_value : value.second_hand ? second_hand_value : own_value);
  if (value.will != 0) {
    body.front() = will_of_client;
    put_fixed(body, value.will);
    put_varint(body, value.will_delay);
  }
  put_sized(body, message.topic);
  put_sized(body, message.properties);
  body.append(message.payload.view());
  return state_block(std::move(message), std::move(body));
}

std::optional<OfferedValue> unwrap_value(const Block& block) {
  if (!is_retained_state(block)) return std::nullopt;
  Reader in(block.properties);
  const auto kind = in.fixed<uint8_t>();
  const bool second_hand = kind == second_hand_value || kind == returned_value;
  if (kind != own_value && kind != will_of_client && !second_hand) return std::nullopt;
  OfferedValue out{block, second_hand, kind == returned_value};
  Block& message = out.message;
  message.gap = false;
  message.events = 0;
  if (kind == will_of_client) {
    out.will = in.fixed<uint64_t>();
    out.will_delay = static_cast<uint32_t>(std::min<uint64_t>(in.varint(), UINT32_MAX));
    if (out.will == 0) return std::nullopt;
  } else {
    message.retain = true;
  }
  message.topic = in.sized(UINT16_MAX);
  message.properties = in.sized();
  if (!in.ok()) return std::nullopt;
  message.payload = Slice(std::string(in.rest()));
  return out;
}

Block wrap_summary(Block head, ByteView summary) {
  head.stamp = {.version = 1};
  return state_block(std::move(head), std::string(1, summary_of_route).append(summary));
}

std::optional<ByteView> unwrap_summary(const Block& block) {
  if (!has_kind(block, summary_of_route)) return std::nullopt;
  return ByteView(block.properties).substr(1);
}

Block wrap_will_list(Block head, const WillList& list) {
  head.stamp = {.version = 1};
  std::string body{list_of_wills,
                   static_cast<char>((list.restarts ? kListRestarts : 0) | (list.sum ? kListHasSum : 0))};
  if (list.sum) put_fixed(body, *list.sum);
  for (const uint64_t id : list.ended) put_fixed(body, id);
  return state_block(std::move(head), std::move(body));
}

std::optional<WillList> unwrap_will_list(const Block& block) {
  if (!has_kind(block, list_of_wills)) return std::nullopt;
  Reader in(ByteView(block.properties).substr(1));
  const auto flags = in.fixed<uint8_t>();
  WillList out{.restarts = (flags & kListRestarts) != 0};
  if ((flags & kListHasSum) != 0) out.sum = in.fixed<uint64_t>();
  while (in.ok() && !in.at_end()) out.ended.push_back(in.fixed<uint64_t>());
  return in.ok() ? std::optional(std::move(out)) : std::nullopt;
}

bool is_answered(const Block& block) {
  return has_kind(block, summary_of_route) || has_kind(block, will_of_client) || has_kind(block, list_of_wills);
}

std::string encode_provenance(const Block& block) {
  std::string out(block.id.origin.bytes());
  put_sized(out, block.node_name);
  for (const std::string& hop : block.hops) put_sized(out, hop);
  return out;
}

bool has_origin(const std::shared_ptr<const std::string>& provenance, const NodeId& node) {
  return provenance && provenance->starts_with(node.bytes());
}

bool restore_provenance(ByteView provenance, Block& block) {
  Reader in(provenance);
  const auto origin = NodeId::from_bytes(in.take(16));
  if (!origin) return false;
  block.id.origin = *origin;
  block.node_name = in.sized(UINT8_MAX);
  block.hops.clear();
  while (in.ok() && !in.at_end() && block.hops.size() < limits::kHopsMax) block.hops.emplace_back(in.sized(UINT8_MAX));
  return in.ok() && in.at_end();
}

}  // namespace ph::event
