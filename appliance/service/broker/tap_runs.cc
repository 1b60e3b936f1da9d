#include "service/broker/tap_runs.h"

#include <algorithm>
#include <span>
#include <utility>

#include "codec/event/source.h"
#include "service/broker/client_connection.h"

namespace ph::broker {

port::Message::Publisher publisher_of(ClientConnection& connection, uint8_t qos) {
  const session::Session& session = *connection.client->session;
  port::Message::Publisher out{
      .source = event::encode_source({.user = session.owner().username, .client_id = session.client_id()})};
  if (qos == 0) return out;
  auto& unseen = connection.unseen;
  if (connection.version() != mqtt::Version::v5 && !unseen.tap_refused)
    unseen.tap_refused = std::make_shared<bool>(false);
  if (!unseen.latest_far) unseen.latest_far = std::make_shared<std::weak_ptr<void>>();
  out.refused = unseen.tap_refused;
  out.latest_far = unseen.latest_far;
  return out;
}

void TapRuns::add(ClientConnection& connection, uint16_t packet_id, port::Message event, Duration sync_wait) {
  PH_ASSERT(event.qos == 1 && !event.retain, "only its PUBACK waits for the message");
  if (answers_ && answers_->connection != connection.id()) flush();
  if (!answers_) {
    answers_ =
        std::make_shared<Answers>(Answers{connection.id(), connection.client->session->key(), connection.client->uid});
    run_.publisher = publisher_of(connection, 1);
    run_.publisher.sync_wait = sync_wait;
    context_.loop.post([this] { flush(); });
  }
  run_.publisher.sync_wait = std::min(run_.publisher.sync_wait, sync_wait);
  run_.messages.push_back(std::move(event));
  answers_->packet_ids.push_back(packet_id);
}

void TapRuns::flush() {
  if (!answers_) return;
  context_.tap->take_all(std::exchange(run_, {}),
                         [this, answers = std::exchange(answers_, nullptr)](size_t first, size_t count, bool stored) {
                           context_.loop.post([this, answers, first, count, stored] {
                             for (const uint16_t id : std::span(answers->packet_ids).subspan(first, count))
                               results_.finish(answers->key, {answers->uid, id, 1, stored});
                           });
                         });
}

}  // namespace ph::broker
