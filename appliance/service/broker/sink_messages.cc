#include "service/broker/sink_messages.h"

#include <algorithm>
#include <cstdint>

namespace ph::broker {

std::shared_ptr<session::Message> SinkMessages::convert(const port::Message& from) {
  auto out = std::make_shared<session::Message>();
  out->topic = from.topic;
  out->payload = from.payload;
  out->properties = from.properties;
  if (!from.ungranted_sender.empty()) {
    if (!latest_sender_ || *latest_sender_ != from.ungranted_sender)
      latest_sender_ = std::make_shared<const std::string>(from.ungranted_sender);
    out->ungranted_sender = latest_sender_;
  }
  if (!from.command.empty()) out->command = std::make_shared<const std::string>(from.command);
  out->from_link = from.from_link;
  out->age_exact = from.age_exact;
  if (from.expiry_kind == port::Message::Expiry::of_command) out->lifetime = session::Lifetime::command;
  if (from.expiry_kind == port::Message::Expiry::default_of_command) out->lifetime = session::Lifetime::command_default;
  out->stamp = from.stamp;
  out->path = from.path;
  out->provenance = from.provenance;
  out->offered = from.offer != port::Message::Offer::none;
  out->second_hand = from.offer == port::Message::Offer::second_hand;
  out->keeps_command = from.keeps_command;
  out->qos = from.qos;
  out->retain = from.retain;
  if (from.expiry_seconds_plus_one)
    out->expiry = static_cast<uint32_t>(std::min<uint64_t>(from.expiry_seconds_plus_one - 1, UINT32_MAX));
  return out;
}

}  // namespace ph::broker
