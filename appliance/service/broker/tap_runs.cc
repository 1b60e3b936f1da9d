#include "service/broker/tap_runs.h"

#include <algorithm>
#include <utility>

#include "codec/event/source.h"
#include "service/broker/client_connection.h"

namespace ph::broker {
namespace {

const std::shared_ptr<TapClient>& tap_client_of(ClientConnection& connection) {
  std::shared_ptr<TapClient>& client = connection.unseen.tap;
  if (client) return client;
  const session::Session& session = *connection.client->session;
  client = std::make_shared<TapClient>(TapClient{
      .publisher = {.source =
                        event::encode_source({.user = session.owner().username, .client_id = session.client_id()}),
                    .repeats_all = connection.version() != mqtt::Version::v5},
      .key = session.key(),
      .uid = connection.client->uid,
      .reports_refusals = connection.listener->reports_refusals()});
  return client;
}

}  // namespace

DurabilityQuorum route_stored(WorkerContext& context, Router& router, const std::string& key, uint64_t uid,
                              const session::MessagePtr& message) {
  // If the journal is obsolete, its stand-in routes the message, or the publisher repeats it.
  if (message->redo && context.hub && context.hub->state.discarding) return {};
  const Client* publisher = context.find_client(key);
  if (publisher && publisher->uid != uid) publisher = nullptr;
  return router.route(message, publisher).quorum;
}

void TapRuns::add(ClientConnection& connection, Message message) {
  const session::MessageView& view = message.view;
  const std::shared_ptr<TapClient>& client = tap_client_of(connection);
  PH_ASSERT(message.shared || !view.retain, "a retained message has a stamp");
  port::MessageRun::Row row{.qos = view.qos,
                            .retain = view.retain,
                            .awaits_readable = view.qos == 1 && message.shared,
                            .expiry_seconds_plus_one = view.expiry ? uint64_t{*view.expiry} + 1 : 0,
                            .age = context_.loop.now() - view.received,
                            .stamp = message.shared ? message.shared->stamp : RetainedStamp(),
                            .sync_wait = message.sync_wait,
                            .publisher = {client, &client->publisher}};
  PublishResult result{client->uid, message.packet_id, view.qos, true};
  if (view.qos == 2 && connection.client->durable) {
    row.entries = std::make_shared<port::MessageRun::Entries>(
        port::MessageRun::Entries{context_.durable->recording(result.uid, result.packet_id, *message.shared),
                                  session::keys::far(result.uid, result.packet_id)});
    result.number = message.shared->number;
    result.tapped = true;
  }
  run_.add(std::move(row), {view.topic, view.properties, view.payload});
  if (view.qos == 0)
    answers_.push_back({client, result, nullptr, {}});
  else
    answers_.push_back({client, result, std::move(message.shared), std::move(message.place), message.sync_wait});
  if (run_.bytes() >= kRunBytesMax) return flush();
  schedule(view.qos > 0 && message.sync_wait < kPace);
}

void TapRuns::schedule(bool hurried) {
  if (posted_) return;
  const Duration wait = next_at_ - context_.loop.now();
  if (hurried || wait <= Duration::zero()) {
    posted_ = true;
    return context_.loop.post([this] {
      posted_ = false;
      flush();
    });
  }
  if (!timer_) timer_ = context_.loop.make_timer();
  if (!timer_->pending()) timer_->start(wait, [this] { flush(); });
}

void TapRuns::flush() {
  if (answers_.empty()) return;
  if (timer_) timer_->cancel();
  next_at_ = context_.loop.now() + kPace;
  const auto answers = std::make_shared<Answers>(Answers{*this, std::exchange(answers_, {})});
  port::MessageRun run = std::exchange(run_, {});
  answers_.reserve(run.size());
  run_.reserve_like(run);
  // Stored messages with QoS 0 need no answer, so a run of those does not wake this worker again.
  const bool acknowledged = std::ranges::any_of(answers->rows, [](const Answer& a) { return a.result.qos > 0; });
  auto done = [this, answers, acknowledged](size_t first, size_t count, const Result<>& outcome) {
    if (outcome && !acknowledged) return;
    context_.loop.post([this, answers, first, count, stored = outcome.has_value()] {
      for (size_t row = first; row < first + count; ++row) on_done(answers, row, stored);
    });
  };
  auto readable = [this, answers](size_t first, size_t count) {
    context_.loop.post([this, answers, first, count] {
      for (size_t row = first; row < first + count; ++row) route(answers, row);
    });
  };
  context_.tap->take_run(std::move(run), {std::move(done), std::move(readable)});
}

void TapRuns::route(const AnswersPtr& answers, size_t row) {
  Answer& answer = answers->rows[row];
  const session::MessagePtr message = std::exchange(answer.unrouted, nullptr);
  if (!message) return;
  if (answer.result.tapped) context_.durable->record(answer.result.uid, answer.result.packet_id, message);
  const DurabilityQuorum quorum = route_stored(context_, router_, answer.client->key, answer.result.uid, message);
  answer.place = {};
  ++answer.parts;
  acks_.when_durable(quorum, [answers, row] { answers->owner.end_part(answers->rows[row]); }, answer.sync_wait);
}

void TapRuns::on_done(const AnswersPtr& answers, size_t row, bool stored) {
  Answer& answer = answers->rows[row];
  if (answer.result.qos == 0) {
    if (stored) return;
    context_.counters.dropped_tap_failed.add();
    const Client* const client = answer.client->reports_refusals ? context_.find_client(answer.client->key) : nullptr;
    if (client && client->connection) client->connection->visit.dismiss(Cause::route_refused);
    return;
  }
  answer.result.accepted = stored;
  if (stored) route(answers, row);
  answer.unrouted = nullptr;
  answer.place = {};
  end_part(answer);
}

void TapRuns::end_part(Answer& answer) {
  PH_ASSERT(answer.parts > 0, "a message is answered once");
  if (--answer.parts == 0) results_.finish(answer.client->key, answer.result);
}

}  // namespace ph::broker
