#include "service/broker/event_publisher.h"

#include <algorithm>
#include <utility>

#include "codec/mqtt/text.h"
#include "service/broker/event_runs.h"
#include "service/broker/worker.h"

namespace ph::broker {

/// Loads the sessions that have events above the cursor of their source. These sessions are skipped when the source
/// publishes the events again.
Result<> EventPublisher::recover(Journal& journal) {
  const std::string prefix(session::keys::kGot);
  std::string from = prefix;
  for (bool more = true; more;) {
    more = false;
    auto scanned = journal.store().scan_from(prefix, from, [&](ByteView key, ByteView) {
      const auto stream = session::keys::number_in(key, prefix);
      const auto position = stream ? session::keys::number_in(key, session::keys::of(prefix, *stream)) : std::nullopt;
      if (!position) return true;
      published_[*stream] = std::max(published_[*stream], *position);
      if (*position == UINT64_MAX) return true;
      from = session::keys::of(prefix, *stream, *position + 1);  // not every session's: the next position's first
      more = true;
      return false;
    });
    if (!scanned) return journal.pass_damage(prefix, scanned);
  }
  return {};
}

void EventPublisher::settled(StreamId stream, uint64_t upto) {
  if (const auto before = published_.find(stream.value); before != published_.end() && before->second < upto)
    published_.erase(before);
}

void EventPublisher::publish(const port::Message& message, std::move_only_function<void(Result<>)> done) {
  Result<PublishedEvent> event = admit(message);
  auto answer = [loop = event_loop_, then = std::move(done)](Result<> outcome) mutable {
    loop->post([last = std::move(then), result = std::move(outcome)]() mutable { last(std::move(result)); });
  };
  if (!event) return answer(std::unexpected(std::move(event).error()));
  hand_over({std::move(*event)}, [then = std::move(answer)]() mutable { then({}); });
}

void EventPublisher::publish_all(std::span<const port::Message> messages, std::move_only_function<void(Refused)> done) {
  std::vector<PublishedEvent> events;
  events.reserve(messages.size());
  Refused refused;
  for (size_t i = 0; i < messages.size(); ++i) {
    if (Result<PublishedEvent> event = admit(messages[i]))
      events.push_back(std::move(*event));
    else
      refused.push_back(i);
  }
  hand_over(std::move(events),
            [then = std::move(done), list = std::move(refused)]() mutable { then(std::move(list)); });
}

/// Publishes the events on their worker. `done` runs on any thread when every session has them.
void EventPublisher::hand_over(std::vector<PublishedEvent> events, port::Task done) {
  if (events.empty()) return event_loop_->post(std::move(done));  // the worker may be the reason for their refusal
  worker_.context().loop.post(
      [&worker = worker_, &links = links_, list = std::move(events), then = std::move(done)]() mutable {
        publish_events(worker, list, links, std::move(then));
      });
}

/// Returns the message as the workers take it. Errors: those of publish().
Result<PublishedEvent> EventPublisher::admit(const port::Message& message) {
  if (!mqtt::topic_valid(message.topic) || !mqtt::utf8_valid(message.topic) || message.topic.size() > UINT16_MAX ||
      message.qos > 2)
    return fail(errors::bad_topic, message.topic);
  // The caller may publish further messages before it has the answer. They would overtake the refused one.
  const auto refuse = [&](const char* why) {
    const uint64_t stream = message.stream.value;
    if (stream != 0 && refused_.insert(stream).second) event_loop_->post([this, stream] { refused_.erase(stream); });
    return fail(errors::busy, why);
  };
  if (refused_.contains(message.stream.value)) return refuse("an earlier message was refused");
  if (refuses_links_ && message.from_link) return refuse("the node is stopping");
  if (worker_.context().mail.overloaded()) return refuse("worker mailbox over its bound");
  if (const session::DiskPool& disk = worker_.context().budgets.disk();
      message.qos > 0 && (disk.makes_room() || (disk.free() == 0 && disk.excess() > 0)))
    return refuse("the queues of sessions fill the disk");
  if (cluster_ && !cluster_->ready) return refuse("the routes of other nodes are missing");
  if (cluster_ && message.qos > 0 && cluster_->refuses(message.topic))
    return refuse("the spool for another node is full");
  // Events cannot have such a topic, so this is an alarm or the state of a bridge. The tap counts its refusals.
  if (port::MessageTap* tap = worker_.context().tap;
      tap && message.topic.starts_with("$SYS/") && tap->matches(message.topic))
    tap->take(message, {}, [](const Result<>&) {});
  session::Origin origin{message.stream.value, message.position, message.part, false,
                         message.identity,     message.gateway};
  if (const auto before = published_.find(origin.stream); before != published_.end())
    origin.again = origin.position <= before->second;
  auto m = messages_.convert(message);
  if (!indexes_.stamps()) {
    m->stamp = {};
    m->path = 0;
    m->provenance.reset();
  } else if (m->retain && !m->stamp && m->path == 0) {
    // The state of a link or a bridge passes no route. With a path, no route offers it later either. Otherwise a
    // gateway's "0" could replace the receiver's "1" at a reconnect.
    m->path = link::RetainedPath::of_subscription({}).with_bucket(0);
  }
  m->origin = origin;
  return PublishedEvent{std::move(m), message.age, event_kind(message)};
}

}  // namespace ph::broker
