#include "service/broker/message_query.h"

#include <memory>

#include "codec/mqtt/text.h"
#include "core/session/records.h"
#include "service/broker/sink_messages.h"
#include "service/broker/worker.h"

namespace ph::broker {
namespace {

constexpr size_t kLookedAtOnce = 4096;  // retained messages; less than a millisecond

port::RetainedRow retained_row(const session::Message& message, const WorkerContext& context) {
  const session::Clock clock{context.loop.now(), context.loop.wall_now()};
  port::RetainedRow row{message.topic, message.qos, message.payload.size(), clock.wall_of(message.received)};
  if (message.expiry) row.expires_at = clock.wall_of(message.received + std::chrono::seconds(*message.expiry));
  return row;
}

/// A list of retained messages. The worker examines them in steps, and serves its clients in between.
class RetainedSearch : public std::enable_shared_from_this<RetainedSearch> {
 public:
  RetainedSearch(Worker& worker, std::string filter, const port::ListPage& page,
                 std::function<void(port::RetainedList)> answer)
      : worker_(worker), filter_(std::move(filter)), page_(page), answer_(std::move(answer)) {
    if (page_.after) after_ = page_.after->filter;
  }

  void step() {
    const WorkerContext& context = worker_.context();
    RetainedStore& messages = worker_.retained().of_filter(filter_);
    size_t looked = 0;
    session::MessagePtr last;
    const bool ended = messages.visit_after(after_, context.loop.now(), [&](const session::MessagePtr& message) {
      if (looked++ == kLookedAtOnce) return false;
      last = message;
      if (filter_.empty() || mqtt::matches(filter_, message->topic)) take(*message);
      return !out_.more;
    });
    if (last) after_ = last->topic;
    if (!ended && !out_.more) return worker_.context().loop.post([self = shared_from_this()] { self->step(); });
    if (filter_.empty() || filter_ == "#") out_.count = messages.messages();
    answer_(std::move(out_));
  }

 private:
  void take(const session::Message& message) {
    if (page_.skip > 0) {
      --page_.skip;
      return;
    }
    out_.more = out_.rows.size() == page_.rows_max;
    if (!out_.more) out_.rows.push_back(retained_row(message, worker_.context()));
  }

  Worker& worker_;
  const std::string filter_;
  port::ListPage page_;
  std::optional<std::string> after_;  // topic of the last message that was examined
  const std::function<void(port::RetainedList)> answer_;
  port::RetainedList out_;
};

/// Returns a function that passes a result on to `answer` on the loop.
template <class T>
std::function<void(T)> on_loop(port::Loop& loop, std::function<void(T)> answer) {
  return [&loop, answer = std::move(answer)](T result) {
    loop.post([answer, result = std::move(result)]() mutable { answer(std::move(result)); });
  };
}

}  // namespace

void MessageQuery::topics(const std::string& filter, const port::ListPage& page,
                          std::function<void(port::TopicList)> answer) {
  Worker& worker = *workers_.front();
  worker.context().loop.post([&worker, filter, page, reply = on_loop(*event_loop_, std::move(answer))] {
    reply(worker.routes().list(filter, page));
  });
}

void MessageQuery::retained(const std::string& filter, const port::ListPage& page,
                            std::function<void(port::RetainedList)> answer) {
  Worker& worker = *workers_.front();
  const auto search = std::make_shared<RetainedSearch>(worker, filter, page, on_loop(*event_loop_, std::move(answer)));
  worker.context().loop.post([search] { search->step(); });
}

void MessageQuery::retained_message(const std::string& topic,
                                    std::function<void(std::optional<port::RetainedRow>)> answer) {
  Worker& worker = *workers_.front();
  worker.context().loop.post([&worker, topic, reply = on_loop(*event_loop_, std::move(answer))] {
    const session::MessagePtr message = worker.retained().of_topic(topic).find(topic);
    if (!message || session::expired(message->view(), worker.context().loop.now())) return reply(std::nullopt);
    port::RetainedRow row = retained_row(*message, worker.context());
    row.payload = message->payload;
    reply(std::move(row));
  });
}

void MessageQuery::publish(port::Message message, std::function<void(Result<bool> received)> answer) {
  Worker& worker = *workers_[std::hash<std::string>{}(message.topic) % workers_.size()];
  if (worker.context().mail.overloaded()) return answer(fail(errors::busy, "worker mailbox over its bound"));
  worker.context().loop.post(
      [&worker, made = SinkMessages().convert(message), reply = on_loop(*event_loop_, std::move(answer))]() mutable {
        worker.publishing().publish(std::move(made), std::move(reply));
      });
}

}  // namespace ph::broker
