#include "service/broker/retained_messages.h"

#include "service/broker/topic_names.h"

namespace ph::broker {

RetainedMessages::RetainedMessages(WorkerContext& context, NodeIndexes& indexes)
    : context_(context), clients_(indexes.retained), sys_(indexes.sys), version_(indexes.retained_version) {
  clients_.set_budgets(context.budgets, context.durable != nullptr);
  set_limits();
}

void RetainedMessages::set_limits() {
  const BrokerOptions& options = context_.options;
  clients_.set_limits(options.retained_max, options.retained_bytes_max);
  clients_.limit_users(options.retained_messages_per_user_max, options.retained_bytes_per_user_max);
}

RetainedStore& RetainedMessages::of_filter(ByteView filter) {
  return of_topic(exclusive_filter(filter).value_or(filter));
}

void RetainedMessages::restrict(session::Message& message) {
  if (!message.retain || clients_.fits_user(message.view())) return;
  context_.counters.limit_retained_per_user.add();
  message.retain = false;
}

uint64_t RetainedMessages::keep(session::Outgoing& message) {
  const uint64_t version = context_.hub ? context_.hub->state.clock.next(context_.loop.wall_now()) : ++version_;
  of_topic(message.view().topic).set(message, {version, context_.index}, context_.loop.now());
  store(message.view().topic);
  return version;
}

void RetainedMessages::store(ByteView topic) {
  if (context_.index != kRetainedWriter || !is_stored(topic)) return;
  const auto [message, version] = clients_.find_with_version(topic);
  context_.durable->retained(std::string(topic), version.number, message);
}

void RetainedMessages::restore(const session::MessagePtr& message, uint64_t version) {
  outgoing_.reset(message);
  set_version_min(version);
  clients_.set(outgoing_, {version, 0}, context_.loop.now());
}

void RetainedMessages::redo(const session::MessagePtr& message) {
  if (context_.index != kRetainedWriter) return;
  restore(message, version_ + 1);
  store(message->topic);
}

void RetainedMessages::sweep(Instant now) {
  if (context_.index != kRetainedWriter) return;
  clients_.sweep(now, [this](const std::string& topic) {
    if (context_.durable) context_.durable->retained(topic, 0, nullptr);
  });
  sys_.sweep(now, [](const std::string&) {});
}

}  // namespace ph::broker
