// TapRuns: passes the messages of this worker's clients to the tap, and finishes them when it has answered. Owned by
// the PublishHandler.
//
// One by one, each message would need a task for the event plane, a request to the committer, a frame, and a task back.
// So those of all clients travel as one run. It leaves at the end of the loop's turn, unless the previous one has left
// less than kPace ago and no publisher waits.
//
// A message with QoS 1 reaches the sessions here when the targets of its routes have it, so that a refused one, which
// the client repeats, is not delivered twice. QoS 2 waits for the sync, too. The caller routes those with QoS 0.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "port/message_sink.h"
#include "service/broker/publish_results.h"
#include "service/broker/router.h"

namespace ph::broker {

/// A connection that has published to a route.
struct TapClient {
  port::Publisher publisher;  // the tap's
  std::string key;            // of its session
  uint64_t uid = 0;
  bool reports_refusals = false;  // also those of messages with QoS 0
};

class TapRuns {
 public:
  static constexpr Duration kPace = std::chrono::milliseconds(2);
  static constexpr size_t kRunBytesMax = 256 << 10;

  struct Message {
    session::MessageView view;
    uint16_t packet_id = 0;
    RetainedPlace place{};
    Duration sync_wait{};          // as in port::MessageRun::Row
    session::MessagePtr shared{};  // null: nothing here needs it. Retained messages always have it, for their stamp
  };

  TapRuns(WorkerContext& context, Router& router, DurableAcks& acks, PublishResults& results)
      : context_(context), router_(router), acks_(acks), results_(results) {}

  void add(ClientConnection& connection, Message message);
  /// Call it before the tap gets anything else that must not overtake the added messages.
  void flush();

 private:
  /// What remains to be done for a message.
  struct Answer {
    std::shared_ptr<const TapClient> client;
    PublishResult result;
    session::MessagePtr unrouted;
    RetainedPlace place;
    Duration sync_wait{};
    uint8_t parts = 1;  // that the result waits for: the tap, and then the sessions
  };
  struct Answers {
    TapRuns& owner;
    std::vector<Answer> rows{};
  };
  using AnswersPtr = std::shared_ptr<Answers>;

  void schedule(bool hurried);
  void route(const AnswersPtr& answers, size_t row);
  void on_done(const AnswersPtr& answers, size_t row, bool stored);
  void end_part(Answer& answer);

  WorkerContext& context_;
  Router& router_;
  DurableAcks& acks_;
  PublishResults& results_;
  port::MessageRun run_;
  std::vector<Answer> answers_;  // one for each row of run_
  bool posted_ = false;          // a flush() at the end of the turn
  Instant next_at_{};
  std::unique_ptr<port::Timer> timer_;  // made on the worker's thread, at its first use
};

/// Routes a message that was stored before. `key` and `uid`: of the publisher's session.
DurabilityQuorum route_stored(WorkerContext& context, Router& router, const std::string& key, uint64_t uid,
                              const session::MessagePtr& message);

}  // namespace ph::broker
