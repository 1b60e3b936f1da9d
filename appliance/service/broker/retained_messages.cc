#include "service/broker/retained_messages.h"

#include "base/log.h"
#include "service/broker/topic_names.h"

namespace ph::broker {

RetainedMessages::RetainedMessages(WorkerContext& context, NodeIndexes& indexes)
    : context_(context),
      indexes_(indexes),
      clients_(indexes.retained),
      sys_(indexes.sys),
      version_(indexes.retained_version) {
  clients_.room().set_budgets(context.budgets, context.durable != nullptr);
  set_limits();
}

void RetainedMessages::set_limits() {
  const BrokerOptions& options = context_.options;
  clients_.room().set_limits({options.retained_max, options.retained_bytes_max},
                             {options.retained_messages_per_user_max, options.retained_bytes_per_user_max});
}

RetainedStore& RetainedMessages::of_filter(ByteView filter) {
  return of_topic(exclusive_filter(filter).value_or(filter));
}

std::expected<RetainedPlace, RetainedRoom::Lack> RetainedMessages::reserve(const session::MessageView& message,
                                                                           bool refusable) {
  RetainedStore& store = of_topic(message.topic);
  auto place = store.reserve(message);
  if (!place) store.count(place.error(), message.topic, /*delivered=*/!refusable);
  return place;
}

bool RetainedMessages::exceeds_share(const session::MessageView& message) {
  if (clients_.lack(message) != RetainedRoom::Lack::user) return false;
  clients_.count(RetainedRoom::Lack::user, message.topic, /*delivered=*/true);
  return true;
}

bool RetainedMessages::needs_stamp(const session::Message& message) const {
  return message.retain && !node_local(message.topic) && indexes_.stamps();
}

void RetainedMessages::stamp(session::Message& message) {
  if (needs_stamp(message))
    message.stamp = clients_.next_stamp(message.topic, indexes_.origin, context_.loop.wall_now());
}

session::MessagePtr RetainedMessages::stamped(const session::MessagePtr& message) {
  if (!needs_stamp(*message)) return message;
  auto copy = std::make_shared<session::Message>(*message);
  stamp(*copy);
  return copy;
}

/// A topic has one retained message. If that of a shop replaced a command for another gateway, this gateway would get
/// neither when it subscribes.
bool RetainedMessages::spares_command(const session::Message& message) {
  const session::MessagePtr present = clients_.find(message.topic);
  if (!present || present->ungranted_sender || !message.ungranted_sender) return false;
  if (message.offered) return true;
  context_.counters.commands_denied.add();
  log_warn("command_denied", {{"sender", *message.ungranted_sender}, {"topic", message.topic}, {"kept", "retained"}});
  return true;
}

RetainedStore::Arrival RetainedMessages::admit(const std::shared_ptr<session::Message>& message) {
  using Arrival = RetainedStore::Arrival;
  if (message->retain && message->keeps_command && spares_command(*message)) {
    message->retain = false;
    return message->offered ? Arrival::known : Arrival::older;
  }
  if (!message->retain || !message->stamp) return message->offered ? Arrival::known : Arrival::newer;
  // A bridged broker returns the values of this node with each subscription. They must not become its own.
  if (message->provenance && message->path == 0 && !message->offered)
    if (const session::MessagePtr present = clients_.find(message->topic);
        present && session::is_own(*present) && present->payload.view() == message->payload.view() &&
        message->stamp > present->stamp)
      message->provenance.reset();
  const Arrival arrival = of_topic(message->topic).examine(message);
  if (arrival == Arrival::older) message->retain = false;  // or a subscriber that is a bridge would retain it
  if (arrival == Arrival::relabelled) context_.mail.send_or_handle(kRetainedWriter, HubMessage{message, 1});
  return arrival;
}

uint64_t RetainedMessages::keep(session::Outgoing& message) {
  const uint64_t version = of_topic(message.view().topic).keep(message, context_.index, context_.loop.now(), [this] {
    return context_.hub ? context_.hub->state.clock.next(context_.loop.wall_now()) : ++version_;
  });
  store(message.view().topic);
  return version;
}

bool RetainedMessages::has_newer(const session::Message& message) {
  const session::MessagePtr present = message.stamp ? of_topic(message.topic).find_state(message.topic) : nullptr;
  return present && present->stamp > message.stamp;
}

/// A device on another worker has published a reading, and then the present value. Both may still be on their way to a
/// subscriber, and the copy would overtake the reading. So it waits for two rounds: in the first one, that worker sends
/// them, and in the second one, the subscriber's worker takes them.
void RetainedMessages::repeat(const std::string& topic, std::function<void(const session::MessagePtr&)> then,
                              port::Task done, bool first) {
  const session::MessagePtr before = of_topic(topic).find_state(topic);
  if (!before) return done();
  auto copy_it = [this, before, first, then = std::move(then), done = std::move(done)]() mutable {
    const session::MessagePtr present = of_topic(before->topic).find_state(before->topic);
    const bool replaced = present && present->stamp != before->stamp;
    // A successor from a link follows the older message, but one from another worker may have overtaken it. The one
    // after that cannot, so a topic that changes all the time delays nothing further.
    if (replaced && session::is_own(*present) && first)
      return repeat(before->topic, std::move(then), std::move(done), false);
    if (present && !replaced && !session::expired(present->view(), context_.loop.now())) {
      auto copy = std::make_shared<session::Message>(*present);
      copy->offered = true;
      copy->from_link = false;
      if (context_.durable) copy->number = context_.durable->next();
      then(copy);
    }
    done();
  };
  context_.mail.when_handled(
      [this, last = std::move(copy_it)]() mutable { context_.mail.when_handled(std::move(last)); });
}

void RetainedMessages::store(ByteView topic) {
  if (context_.index != kRetainedWriter || !is_stored(topic)) return;
  const auto [message, version] = clients_.find_with_version(topic, /*or_deletion=*/true);
  context_.durable->retained(std::string(topic), version.number, message);
}

void RetainedMessages::restore(const session::MessagePtr& message, uint64_t version) {
  outgoing_.reset(message);
  set_version_min(version);
  clients_.set(outgoing_, {version, 0}, context_.loop.now(), /*stored=*/true);
}

void RetainedMessages::redo(const session::MessagePtr& message) {
  if (context_.index != kRetainedWriter) return;
  restore(message, version_ + 1);
  store(message->topic);
}

void RetainedMessages::sweep(Instant now) {
  if (context_.index != kRetainedWriter) return;
  RetainedHistory::Forgotten gone = clients_.forget_deletions(now);
  clients_.sweep(now, [&gone](const std::string& topic) { gone.topics.push_back(topic); });
  for (const std::string& topic : gone.topics) store(topic);
  for (const std::string& topic : clients_.conflicts.take_raised()) store(topic);
  for (const auto& [origin, horizon] : gone.horizons)
    if (context_.durable)
      context_.durable->put(session::keys::of(session::keys::kHorizon, origin), session::encode(horizon));
  sys_.sweep(now, [](const std::string&) {});
}

}  // namespace ph::broker
